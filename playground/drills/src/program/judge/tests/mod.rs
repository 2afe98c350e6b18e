//! Each rule of the judge on small records: scripted ones, and those of real libraries.

mod calls;
mod habits;
mod leadership;
mod leases;
mod libraries;
mod lost_answers;
mod proofs;
mod script;
mod start;
mod watches;

use protocol::call::Call;
use protocol::call_fault::{CallFault, CallRule};

use super::record::*;
use super::*;
use crate::format::program::Feature;
use crate::report::program::Bug;
use calls::*;
use script::*;
