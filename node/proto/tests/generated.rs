//! Checks that `generated/` matches the `.proto` files; `just proto` writes it anew.
//!
//! The code is in the repository, as etcd's is, because building the generator would add half a
//! minute of processor time to every user's first build. protox is written in Rust: no `protoc` is
//! needed.

use std::error::Error;
use std::fs;
use std::path::Path;

use prost::Message as _;
use prost_types::FileDescriptorSet;

#[test]
fn the_generated_code_matches_the_proto_files() -> Result<(), Box<dyn Error>> {
    let (kept, fresh) = (Path::new("generated"), tempfile::tempdir()?);
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        generate(kept)?;
    }
    generate(fresh.path())?;
    assert_eq!(fs::read_dir(kept)?.count(), fs::read_dir(&fresh)?.count());
    for file in fs::read_dir(&fresh)? {
        let name = file?.file_name();
        let is_equal = fs::read(fresh.path().join(&name))? == fs::read(kept.join(&name))?;
        assert!(is_equal, "{name:?} is out of date: run `just proto`");
    }
    Ok(())
}

fn generate(out: &Path) -> Result<(), Box<dyn Error>> {
    let files = [
        "rpc.proto",
        "kv.proto",
        "auth.proto",
        "auth_service.proto",
        "v3lock.proto",
        "v3election.proto",
        "health.proto",
        "peer.proto",
        "v2.proto",
        "command.proto",
    ];
    let descriptors = protox::compile(files, ["etcd", "peer"])?;
    // For code that needs descriptors at run time, such as the JSON gateway.
    let set = without_sources(descriptors.clone()).encode_to_vec();
    fs::write(out.join("descriptors.rs"), byte_string(&set))?;
    tonic_prost_build::configure()
        .out_dir(out)
        .emit_rerun_if_changed(false)
        .bytes(".")
        .codec_path("crate::codec::Codec")
        .compile_fds(descriptors)?;
    for file in fs::read_dir(out)? {
        let path = file?.path();
        fs::write(&path, with_shared_calls(&fs::read_to_string(&path)?))?;
    }
    Ok(())
}

/// Replaces the body of each unary method of a client by `call::unary`.
fn with_shared_calls(code: &str) -> String {
    const BEGIN: &str = "self.inner\n                .ready()";
    const END: &str = "self.inner.unary(req, path, codec).await";
    let mut methods = code.split(BEGIN);
    let mut shared = methods.next().unwrap_or_default().to_owned();
    for method in methods {
        let path = method.split('"').find(|text| text.starts_with('/'));
        shared += &match method.split_once(END).zip(path) {
            Some(((_, rest), path)) => {
                format!(
                    "crate::call::unary(&mut self.inner, request.into_request(), {path:?}).await{rest}"
                )
            }
            None => format!("{BEGIN}{method}"),
        };
    }
    shared
}

/// Removes comments and line numbers, which are not needed at run time.
fn without_sources(mut set: FileDescriptorSet) -> FileDescriptorSet {
    for file in &mut set.file {
        file.source_code_info = None;
    }
    set
}

/// A Rust literal of `bytes`, in lines.
fn byte_string(bytes: &[u8]) -> String {
    // A space at the beginning of a continued line would be skipped.
    let line = |bytes: &[u8]| bytes.escape_ascii().to_string().replace(' ', "\\x20");
    let lines: Vec<_> = bytes.chunks(64).map(line).collect();
    format!("// This file is @generated from the .proto files.\nb\"{}\"\n", lines.join("\\\n"))
}
