//! The program is a library, which cargo compiles while the last other crates are still being optimised.

fn main() -> std::process::ExitCode {
    etcd_tui::main()
}
