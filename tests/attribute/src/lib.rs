//! `#[test]` and `#[test(Kind)]` for the harness in `tests/it/support/harness.rs`.
//!
//! The compiler's own attribute knows only libtest, and drops a test of a program with another
//! harness. `#[macro_use] extern crate test_attribute;` replaces it in the whole program.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Gives the kind and the function to `support::harness::register!`.
#[proc_macro_attribute]
pub fn test(kind: TokenStream, function: TokenStream) -> TokenStream {
    let mut input = if kind.is_empty() { "Product".parse().expect("a name") } else { kind };
    input.extend(function);
    let mut call: TokenStream = "crate::support::harness::register!".parse().expect("a path");
    call.extend([TokenTree::Group(Group::new(Delimiter::Brace, input))]);
    call
}
