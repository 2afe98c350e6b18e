//! `renew` has the duties of a CA. openssl is that CA, and judges the results.

use std::process::Command;

use super::lab::Lab;

const RENEW: &str = "renew --ssh cp1 --read-key --write";
/// `issue FILE` makes a client certificate, with the description above it that easy-rsa leaves there.
const CA: &str = r#"
printf '%s\n' '[ca]' default_ca=own '[own]' database=index default_md=sha256 default_crl_days=9 \
    certificate=ca.crt private_key=ca.key crlnumber=number >ca.cnf
touch index; echo 01 >number
issue() { openssl req -x509 -text -key client.key -subj /CN=app -CA ca.crt -CAkey ca.key -out "$1"; }
revoke() { openssl ca -config ca.cnf -revoke "$1"; openssl ca -config ca.cnf -gencrl -out crl.pem; }
"#;

/// Runs a script in the directory of the CA, where `$B` is the program on the laptop.
fn bash(lab: &Lab, script: &str) -> String {
    let mut command = lab.machine.command(&["bash", "-ec", &format!("{CA}\n{script}")]);
    let output = command
        .env("B", env!("CARGO_BIN_EXE_etcd-tui"))
        .current_dir(&lab.directory)
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn serial(lab: &Lab, file: &str) -> String {
    let mut openssl = Command::new("openssl");
    let output = openssl
        .args(["x509", "-noout", "-serial", "-in", file])
        .current_dir(&lab.directory)
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap().trim().strip_prefix("serial=").unwrap().to_owned()
}

#[test]
fn a_revoked_certificate_is_not_renewed_and_the_others_report_their_serial_numbers() {
    let Some(lab) = Lab::start("systemd") else { return };
    let ca = lab.directory.path().display();
    let renew = format!("{RENEW} --ca-key {ca}/ca.key");
    bash(
        &lab,
        "issue client.pem; issue admin-b.pem; issue own.crt; cp admin-b.pem node-b.pem; revoke client.pem",
    );
    // Only cp2 has the list, and only cp3 the revoked file.
    lab.on(3, &format!("cp {ca}/client.pem /etc/lab"));
    lab.on(2, &format!("cd /etc/lab; cp {ca}/*-b.pem .; cp server.crt member-b.pem; openssl crl -in {ca}/crl.pem -outform der -out crl
        printf '%s\\n' ETCD_CLIENT_CRL_FILE=/etc/lab/crl ETCD_CERT_FILE=/etc/lab/member-b.pem >>/etc/lab.env"));
    lab.says(0, "restart cp2 --ssh cp1 --read-key --write", "cp2");

    let own = format!("--cacert {ca}/ca.crt --cert {ca}/own.crt --key {ca}/client.key");
    let said = lab.says(0, &format!("{renew} {own}"), "is revoked in /etc/lab/crl of cp2");
    assert_eq!(serial(&lab, "h3/etc/lab/client.pem"), serial(&lab, "client.pem"));
    let (old, new) = (serial(&lab, "admin-b.pem"), serial(&lab, "h2/etc/lab/admin-b.pem"));
    assert!(said.contains(&format!("node-b.pem (old serial {old}, new serial {new})")), "{said}");
    assert!(said.contains("do not know the new serial numbers"), "{said}");
    assert!(!bash(&lab, "cat own.crt h2/etc/lab/admin-b.pem").contains("Not After"));

    lab.on(2, "echo damaged >/etc/lab/crl");
    lab.says(1, &renew, "/etc/lab/crl of cp2 cannot be read");
    bash(&lab, "mkdir other; cd other; : >index; printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\n' >cnf
        openssl req -x509 -key ../ca.key -subj /CN=other -out crt
        openssl ca -config cnf -cert crt -keyfile ../ca.key -md sha256 -crldays 9 -gencrl -out crl");
    lab.says(1, &format!("{renew} --crl {ca}/other/crl"), "/etc/lab/crl of cp2 cannot be read");
    let json =
        bash(&lab, "$B renew --ssh cp1 --read-key --dry-run --json --ca-key ca.key --crl crl.pem");
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    let files = json["certificates"].as_array().unwrap();
    assert!(files.iter().all(|file| file["new_serial"].is_null()), "{json}");
    assert_eq!(files.iter().filter(|file| file["skipped"].is_string()).count(), 1, "{json}");

    bash(&lab, "revoke h3/etc/lab/server.crt");
    lab.says(1, &format!("{renew} --crl {ca}/crl.pem"), "server.crt of cp3 cannot be renewed");
    lab.lose(2);
    lab.says(1, &renew, "of cp2 cannot be read");
    assert_eq!(serial(&lab, "h2/etc/lab/admin-b.pem"), new);
}

#[test]
fn the_key_of_the_ca_may_be_a_pipe_or_have_a_passphrase() {
    let Some(lab) = Lab::start("plain") else { return };
    bash(
        &lab,
        "openssl pkey -in ca.key -des3 -passout 'pass:open sesame' -out new.key
        openssl ec -in ca.key -aes256 -passout pass:sesame -out old.key",
    );
    let piped = bash(&lab, &format!("$B {RENEW} --json --ca-key <(cat ca.key)"));
    assert!(piped.contains(&format!("\"{}\"", serial(&lab, "h3/etc/lab/server.crt"))), "{piped}");
    let encrypted = format!("{RENEW} --ca-key {}/new.key", lab.directory.path().display());
    lab.says(1, &encrypted, "run this in a terminal");
    // `script` gives it a terminal.
    let typed = bash(
        &lab,
        &format!(
            r#"printf '%s\n' wrong 'open sesame' sesame | script -qec "$B {encrypted} --ca-key old.key" /dev/null"#
        ),
    );
    assert!(typed.contains("the passphrase is wrong") && typed.contains("are in use"), "{typed}");
    bash(&lab, r#"! grep -rE 'sesame|PRIVATE KEY' "$ETCD_TUI_HOME""#);
}
