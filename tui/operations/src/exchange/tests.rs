use super::*;
use proptest::prelude::*;

const FORMATS: [Format; 4] = [Format::Json, Format::Yaml, Format::Commands, Format::Env];

fn export(records: &[Record], format: Format) -> Vec<u8> {
    let mut exporter = Exporter::new(Vec::new(), format);
    for record in records {
        exporter.write(&record.key, &record.value).expect("written");
    }
    exporter.finish().expect("finished")
}

fn read(text: &[u8], format: Format) -> Result<Vec<Record>, String> {
    let mut records = Vec::new();
    import(text, format, |record| {
        records.push(record);
        Ok(())
    })?;
    Ok(records)
}

/// Text that provokes mistakes, or any bytes.
fn value() -> impl Strategy<Value = Vec<u8>> {
    let piece = prop::sample::select(vec![
        "a", " ", "\n", "\n\n", "'", "\"", "\\", "%", "$", "#", ": ", "- ", "|", "\t", "\r", "é",
        "😀", "\u{85}", "\u{feff}", "\0", "...", "---", "{", "~", "null",
    ]);
    prop_oneof![
        prop::collection::vec(piece, 0..8).prop_map(|pieces| pieces.concat().into_bytes()),
        prop::collection::vec(any::<u8>(), 0..20),
    ]
}

proptest! {
    #[test]
    fn what_was_exported_is_imported_exactly(
        values in prop::collection::btree_map(value(), value(), 0..4)
    ) {
        for format in FORMATS {
            let records: Vec<Record> = values
                .iter()
                .map(|(key, value)| Record { key: key.clone(), value: value.clone() })
                .filter(|it| !it.key.is_empty())
                .filter(|it| format != Format::Env || env::line(&it.key, &it.value).is_ok())
                // No command can name such a key.
                .filter(|it| format != Format::Commands || !it.key.contains(&0))
                .collect();
            let text = export(&records, format);
            let shown = String::from_utf8_lossy(&text).into_owned();
            prop_assert_eq!(read(&text, format), Ok(records), "{}", shown);
        }
    }
}

#[test]
fn files_are_made_for_people() {
    let records = [
        Record { key: b"/a".to_vec(), value: b"x: 1\ny: 2\n".to_vec() },
        Record { key: b"/b".to_vec(), value: b"\xff\0".to_vec() },
    ];
    let yaml = "- key: \"/a\"\n  value: |\n    x: 1\n    y: 2\n- key: \"/b\"\n  \
                    value_base64: \"/wA=\"\n";
    assert_eq!(String::from_utf8(export(&records, Format::Yaml)).expect("text"), yaml);
    let commands = "#!/bin/sh\nset -e\nprintf 'x: 1\\ny: 2\\n' | etcdctl put -- /a\n\
                    printf '\\377\\000' | etcdctl put -- /b\n";
    assert_eq!(String::from_utf8(export(&records, Format::Commands)).expect("text"), commands);
}

fn pairs(text: &[u8], format: Format) -> Result<String, String> {
    let pair = |it: &Record| format!("{}={}", text::escape(&it.key), text::escape_lines(&it.value));
    Ok(read(text, format)?.iter().map(pair).collect::<Vec<_>>().join("|"))
}

#[test]
fn files_of_people_and_other_programs_are_read_however_they_were_saved() {
    use Format::*;
    let etcdctl = r#"{"count":2,"header":{"revision":9},"kvs":[
        {"key":"L2E=","create_revision":2,"mod_revision":2,"version":1,"value":"w7w=","lease":7},
        {"key":"L2I=","create_revision":3,"mod_revision":3,"version":1}]}"#;
    for (format, text, expected) in [
        (Json, etcdctl, "/a=ü|/b="),
        (Json, r#"{"header":{"revision":9}}"#, ""),
        (
            Json,
            r#"[{"key":"a","flags":0,"value":"w7w="},{"Key":"b","Flags":0,"Value":null}]"#,
            "a=ü|b=",
        ),
        (
            Json,
            "{\"a\": 1.50,\n\"b\": true, \"c\": 123456789012345678901e2, \"count\": -0}",
            "a=1.50|b=true|c=123456789012345678901e2|count=-0",
        ),
        (Json, "{\"key\":\"a\",\"value\":\"ü\"}\n{\"key\":\"b\",\"value\":2}\n", "a=ü|b=2"),
        (Yaml, "# mine\n- {key: /a, value: 007}\n-\n  value: ü\n  key: /b\n", "/a=007|/b=ü"),
        (
            Yaml,
            "---\n- key: a\n  value: |\n    x\n    y\n---\nb: no\nc:\n...\n---\n",
            "a=x\ny\n|b=no|c=",
        ),
        (Yaml, "a: &x !!binary |\n  w7\n  w=\nb: *x\nc: !!str 1\n", "a=ü|b=ü|c=1"),
        (
            Commands,
            "# mine\n\netcdctl --endpoints=x put /a \"b \\\nü\"\netcdctl put /b 'x\ny'\n",
            "/a=b ü|/b=x\ny",
        ),
        (
            Commands,
            "set -eu\nexport ETCDCTL_API=3\nETCDCTL_USER=u ./etcdctl -w json put a \\\n put --prev-kv",
            "a=put",
        ),
        (
            Commands,
            "etcdctl put -- a -5 && echo 'b c' |\n etcdctl put b; etcdctl put c - # c\n",
            "a=-5|b=b c\n|c=-",
        ),
        (Commands, r"etcdctl put -- $'a\303\274' $'%\n\'\\\x41'", "aü=%\n'\\\\A"),
        (
            Env,
            "# mine\nexport A=ü # c\n\nB = \"x\\n\\$y\"\nC='$a\nb' # c\nD=#1\nE=\n",
            "A=ü|B=x\n$y|C=$a\nb|D=#1|E=",
        ),
    ] {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [text.as_bytes(), windows.as_bytes(), &utf16] {
            assert_eq!(pairs(saved, format).as_deref(), Ok(expected), "{text}");
        }
    }
}

#[test]
fn a_file_that_cannot_be_imported_whole_is_refused_with_line_and_cause() {
    use Format::*;
    for (format, text, line, cause) in [
        (Json, &b"[\n{\"key\":\"a\"}]"[..], 2, "no value"),
        (Json, b"[{\"key\":\"a\",\n\"valeu\":\"\"}]", 2, "valeu"),
        (Json, b"[{\"key\":\"a\",\"value\":\"\",\"version\":1}]", 1, "version"),
        (Json, b"{\"a\":\"1\",\n\"a\":\"2\"}", 2, "also in line 1"),
        (Json, b"{\"a\":\n{}}", 1, "not a string"),
        (Json, b"{\"a\":null}", 1, "not a string"),
        (Json, b"{\"\":1}", 1, "empty"),
        (Json, b"[]\n]", 2, "not JSON"),
        (Json, b"{\"a\":1,\n", 2, "not JSON"),
        (Json, b"{\"kvs\":[{\"key\":\"YQ==\"}]}", 1, "--keys-only"),
        (Json, b"{\"header\":{},\"count\":3}", 1, "--count-only"),
        (Json, &[b'['; 100_000], 1, "no key and value"),
        (Yaml, b"a: 1\nb: Z\xfcrich\nc: 3\n", 2, "UTF-8"),
        (Yaml, b"a: 1\n\0\0\0", 2, "zero byte"),
        (Yaml, b"- key: a\n  value: 1\n  key: b\n  value: 2\n", 3, "twice"),
        (Yaml, b"- key: a\n  value: [1]", 2, "not a string"),
        (Yaml, b"header:\n  title: x\n", 2, "not a string"),
        (Yaml, b"a: 1\nb: !vault x\n", 2, "!vault"),
        (Yaml, b"a: 1\n---\ntext\n", 3, "not a list"),
        (Yaml, b"- &a {key: a, value: b}\n- *a\n", 2, "alias"),
        (Commands, b"etcdctl del a", 1, "only"),
        (Commands, b"\netcdctl put a $HOME", 2, "single quotes"),
        (Commands, b"etcdctl put a ~", 1, "single quotes"),
        (Commands, b"etcdctl put a {1,2}", 1, "single quotes"),
        (Commands, b"etcdctl put a \"$(date)\"", 1, "single quotes"),
        (Commands, b"etcdctl put a --ignore-value", 1, "--ignore-value"),
        (Commands, b"etcdctl --lease=1 put a b", 1, "--lease"),
        (Commands, b"etcdctl put a -5", 1, "write --"),
        (Commands, b"ETCDCTL_API=2 etcdctl put a b", 1, "only"),
        (Commands, b"etcdctl put a b c", 1, "quote the value"),
        (Commands, b"{\nprintf a\n", 1, "not closed"),
        (Env, b"A=1\nB\n", 2, "NAME=value"),
        (Env, b"A=${B}", 1, "variable"),
        (Env, b"A=1\nB=\"x\nC=1\n", 2, "quote"),
    ] {
        let error = read(text, format).expect_err(cause);
        assert!(
            error.starts_with(&format!("line {line}")) && error.contains(cause),
            "{cause}: {error}"
        );
    }
}

#[test]
fn an_open_quote_is_found_in_one_pass() {
    let script = format!("etcdctl put a it's\n{}", "etcdctl put b c\n".repeat(50_000));
    assert_eq!(
        read(script.as_bytes(), Format::Commands),
        Err("line 1: a quote is not closed".into())
    );
}

#[test]
fn aliases_cannot_fill_the_memory() {
    let aliases: String = (0..1000).map(|n| format!("k{n}: *a\n")).collect();
    let yaml = format!("a: &a {}\n{aliases}", "x".repeat(100_000));
    assert!(import(yaml.as_bytes(), Format::Yaml, |_| Ok(())).unwrap_err().contains("64 MiB"));
}

#[test]
fn the_ending_of_the_name_tells_the_format() {
    for (name, format) in
        [("A.JSON", Format::Json), ("a/.env", Format::Env), (".env.local", Format::Env)]
    {
        assert_eq!(Format::of(Path::new(name)), Ok(format));
    }
    assert!(Format::of(Path::new("json")).is_err());
}

#[test]
fn a_shell_stores_the_exported_bytes_and_runs_none_of_them() {
    let large: Vec<u8> = (0..=255).cycle().take(60_000).collect();
    let texts: [&[u8]; 6] =
        [b"x\n'; echo ran #", b"$(echo ran) `echo ran` '", b"-\r\n\n", b"\xff%s\\", b" ", b"--"];
    let mut records = texts.map(|text| Record { key: text.into(), value: text.into() }).to_vec();
    records.push(Record { key: b"large".into(), value: large });
    let script = export(&records, Format::Commands);
    assert_eq!(read(&script, Format::Commands).as_ref(), Ok(&records));
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("keys.sh");
    let etcdctl =
        br#"etcdctl() { printf '%s=' "$3"; if [ $# = 4 ]; then printf %s "$4"; else cat; fi; }"#;
    std::fs::write(&file, [&etcdctl[..], b"\n", &script].concat()).unwrap();
    let stored: Vec<u8> =
        records.iter().flat_map(|it| [&it.key[..], b"=", &it.value].concat()).collect();
    for shell in ["sh", "bash"] {
        let output = std::process::Command::new(shell).arg(&file).output().unwrap();
        assert!(output.stdout == stored, "{shell}");
    }
}

#[test]
fn an_answer_that_a_limit_has_cut_is_an_excerpt_unless_its_last_page_follows() {
    let is_excerpt = |text: &str| {
        let [json, yaml] = [Format::Json, Format::Yaml].map(|format| {
            let text = text.replace('\n', if format == Format::Yaml { "\n---\n" } else { "\n" });
            import(text.as_bytes(), format, |_| Ok(())).unwrap().is_excerpt
        });
        assert_eq!(json, yaml, "{text}");
        json
    };
    let first = r#"{"header":{"revision":3},"kvs":[{"key":"YQ==","value":"MQ=="}],"more":true}"#;
    let last = r#"{"header":{"revision":3},"kvs":[{"key":"Yg==","value":"Mg=="}],"count":1}"#;
    assert!(is_excerpt(first));
    assert!(!is_excerpt(last) && !is_excerpt(&format!("{first}\n{last}")));
    assert!(!is_excerpt(r#"{"more":true}"#), "a key of a flat map");
}
