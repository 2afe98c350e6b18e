//! `gateway` and `grpc-proxy`: etcd's proxies, with etcd's flags.
//!
//! A proxy runs until SIGINT or SIGTERM. As in etcd, the exit code of every failure is 1.

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use proxy::ProxyError;
use proxy::gateway::Gateway;
use proxy::grpc::GrpcProxy;
use tokio::signal::unix::{SignalKind, signal};

use super::node::{service_manager, start};
use crate::etcd_flags::groups::logging::Options;
use crate::etcd_flags::proxies::{Proxy, Request};
use crate::etcd_flags::{LogFormat, LogLevel, LogOutput};
use crate::{logging, output};

/// The proxy that the first argument names, if it does.
pub fn named(arguments: &[OsString]) -> Option<Proxy> {
    Proxy::named(arguments.first()?.to_str()?)
}

/// Runs a proxy; `arguments` are those after its name.
pub fn run(proxy: Proxy, arguments: &[OsString]) -> ExitCode {
    let words: Vec<String> =
        arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let exit_with = |what: &dyn std::fmt::Display| {
        output::print_error(&format!("etcd-tui {}: {what}", proxy.name()));
        ExitCode::FAILURE
    };
    let request = match proxy.parse(&words) {
        Ok(Request::Help(text)) => {
            // A closed pipe (`--help | head`) is not an error.
            let _closed = std::io::stdout().write_all(text.as_bytes());
            return ExitCode::SUCCESS;
        }
        Ok(request) => request,
        Err(error) => return exit_with(&error),
    };
    if let Err(error) = logging::start(&log_options(&request)) {
        return exit_with(&error);
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return exit_with(&error),
    };
    let outcome = runtime.block_on(serve(request));
    // Open connections end with the process.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => exit_with(&error),
    }
}

fn log_options(request: &Request) -> Options {
    let debug = matches!(request, Request::Grpc(config) if config.debug);
    let level = if debug { LogLevel::Debug } else { LogLevel::Info };
    let outputs = vec![LogOutput::Stderr];
    Options { level, format: LogFormat::Json, outputs, rotation: None }
}

async fn serve(request: Request) -> Result<(), ProxyError> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        ended = run_proxy(request) => ended,
        _ = terminate.recv() => {
            tracing::info!(signal = "terminated", "received signal; shutting down");
            Ok(())
        }
        _ = interrupt.recv() => {
            tracing::info!(signal = "interrupt", "received signal; shutting down");
            Ok(())
        }
    }
}

async fn run_proxy(request: Request) -> Result<(), ProxyError> {
    match request {
        Request::Gateway(mut config) => {
            if let Some(discovery) = &mut config.discovery {
                discovery.name_server = start::name_server();
            }
            let gateway = Gateway::start(config).await?;
            service_manager::notify_ready();
            gateway.run().await
        }
        Request::Grpc(mut config) => {
            if let Some(discovery) = &mut config.discovery {
                discovery.name_server = start::name_server();
            }
            let proxy = GrpcProxy::start(*config).await?;
            service_manager::notify_ready();
            proxy.run().await;
            Ok(())
        }
        Request::Help(_) => Ok(()),
    }
}
