//! Waits for a condition of the drills outside a drill, for scripts.
//!
//! # Invariant
//! Only conditions about the present are accepted. One that compares with the start of a drill would
//! compare with the start of the wait, which may be before or after the change that is awaited.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::context::Context;
use super::{Supervisor, conditions};
use crate::format::condition::Condition;

const PAUSE: Duration = Duration::from_millis(50);
/// Time limit of one evaluation, in case the supervisor does not answer.
const LOOK_MAX: Duration = Duration::from_secs(10);

const CONDITIONS: &str = "healthy, health WORD, leader, leader other than NODES, voters N, \
                          node NODES STATE, alarm NOSPACE|CORRUPT, no alarm, \
                          put|get|serializable-get works|fails [at NODES], value KEY VALUE, \
                          no value KEY, caught-up NODES, logged NODES TEXT";

/// A condition about the present state of a cluster.
#[derive(Debug)]
pub struct Awaited(Condition);

impl FromStr for Awaited {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let why = match text.parse() {
            Ok(
                Condition::LeaderSame(_)
                | Condition::TermSame(_)
                | Condition::Identity(_)
                | Condition::Program(_)
                | Condition::Application { .. },
            ) => "has a meaning only in a drill",
            Ok(condition) => return Ok(Self(condition)),
            Err(_) => "is not a condition",
        };
        Err(format!("{text:?} {why}; conditions are: {CONDITIONS}"))
    }
}

/// Evaluates the condition until it holds, at least once. The last evidence is the `Ok` or the `Err`.
pub async fn until(
    client: Arc<dyn Supervisor>,
    Awaited(condition): &Awaited,
    limit: Duration,
) -> Result<String, String> {
    let (context, began) = (Context::without_drill(client), Instant::now());
    loop {
        let look = async {
            // A supervisor that has ended does not come back.
            context.view().await?;
            Ok::<_, String>(conditions::holds(&context, condition).await)
        };
        let silent = |_| Ok(Err("the cluster does not respond".to_owned()));
        let seen = tokio::time::timeout(LOOK_MAX, look).await.unwrap_or_else(silent)?;
        if seen.is_ok() || began.elapsed() >= limit {
            return seen;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
