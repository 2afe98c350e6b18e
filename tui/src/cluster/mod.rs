//! The state that all screens read.

pub mod assessed;
pub mod drills;
pub mod partition_effect;
pub mod shared;
#[cfg(test)]
mod tests;
