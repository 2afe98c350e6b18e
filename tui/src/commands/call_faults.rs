//! Faults of the calls of clients: why they are refused, and the question before one.

use super::dialog::Question;
use crate::cluster::shared::Shared;
use operations::cluster::quorum::Severity;
use protocol::call_fault::CallRule;

/// Why no fault can be injected; `None` if one can.
pub fn refusal(shared: &Shared) -> Option<String> {
    let is_missing = shared.cluster.view.clients.is_none();
    shared.supervisor_refusal().or_else(|| {
        is_missing.then(|| {
            format!(
                "this cluster has no proxies for clients: {} creates one that has",
                advice::up_with_proxy()
            )
        })
    })
}

pub fn question(rule: &CallRule) -> Question {
    let who =
        rule.client.as_ref().map_or("all clients".to_owned(), |it| format!("the client {it}"));
    let lines = vec![
        format!("{}.", rule.fault.about()),
        "h on the screen Clients removes the active faults.".to_owned(),
        format!("this is for {who}; the quorum is not affected"),
    ];
    Question { title: format!("client {rule}?"), lines, severity: Severity::Narrow }
}
