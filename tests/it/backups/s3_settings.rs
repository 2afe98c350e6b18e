//! Where the AWS variables and files lead. The cases are in `tests/s3/settings.py`, which the aws command can run too.

use std::path::PathBuf;
use std::process::Command;

use crate::support::tools;

#[test]
fn each_setting_is_resolved_as_by_the_aws_command() {
    let namespace = match Command::new("unshare").args(["--net", "true"]).output() {
        Ok(output) if output.status.success() => Ok(PathBuf::new()),
        _ => Err("network namespaces need root".to_owned()),
    };
    if !tools::are_there([namespace, tools::openssl()]) {
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/s3/settings.py");
    assert!(Command::new(script).arg(env!("CARGO_BIN_EXE_etcd-tui")).status().unwrap().success());
}
