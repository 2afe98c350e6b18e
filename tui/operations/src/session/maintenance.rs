//! Records changes of the cluster that change no keys. They are made even if nothing can be recorded:
//! the disk of this machine must not stop the rescue of a cluster.

use super::ClusterSession;
use crate::journal::EditOutcome;
use crate::maintenance::{self, Answer, Maintenance};
use client::{Failure, FailureKind};
use futures::future::BoxFuture;

impl ClusterSession {
    /// Carries out a maintenance request, and writes an entry if it changes the cluster.
    pub async fn maintain(self, request: Maintenance) -> Result<Answer, Failure> {
        match request {
            Maintenance::Host(name, task) => {
                return self.on_host(name, task).await.map(Answer::Host);
            }
            Maintenance::Snapshot { endpoint } => {
                return self.snapshot(&endpoint).await.map(Answer::Saved);
            }
            Maintenance::Act(names, action) => {
                let acts =
                    names.into_iter().map(|name| self.on_host(name, hosts::Task::Act(action)));
                futures::future::join_all(acts)
                    .await
                    .into_iter()
                    .try_for_each(|it| it.map(drop))?;
                return Ok(Answer::Host(hosts::Outcome::Done));
            }
            Maintenance::Inspect(evidence) => {
                return Ok(Answer::Evidence(self.inspect(evidence).await));
            }
            Maintenance::ReadBackup { backup } => return self.read_backup(backup).await,
            Maintenance::AddHost(host) => return self.add_host(host).await.map(Answer::NewHost),
            Maintenance::UpdateContext { accepts_size } => {
                return self.update_context(accepts_size).map(Answer::Context);
            }
            Maintenance::All(requests) => {
                return Ok(Answer::All(self.maintain_all(requests).await));
            }
            Maintenance::TestSaving => {
                self.test_saving().map_err(|error| Failure::local(error.to_string()))?;
                return Ok(Answer::Done);
            }
            Maintenance::Lock(request) => {
                let sites = self.means.control.as_ref().map(|it| it.sites()).unwrap_or_default();
                return Ok(Answer::Lock(
                    self.means.lock.take(&self.pool, &sites, &self.cluster, &request).await,
                ));
            }
            Maintenance::InTurn(requests) => {
                return Ok(Answer::All(self.maintain_in_turn(requests).await));
            }
            Maintenance::CompareLogin { backup } => return self.compare_login(backup).await,
            Maintenance::CleanUp(prepared) => return self.clean_up(prepared).await,
            Maintenance::Unlock => {
                self.means.lock.release(&self.pool).await;
                return Ok(Answer::Done);
            }
            _ => {}
        }
        let changes = request.writes() && !matches!(request, Maintenance::TestWrite { .. });
        let command = request.etcdctl();
        let text = command.strip_prefix("etcdctl ").unwrap_or(&command).to_owned();
        let recorded = changes.then_some((text, command));
        self.recorded(recorded, maintenance::perform(&self.pool, request)).await
    }

    fn maintain_all(
        &self,
        requests: Vec<Maintenance>,
    ) -> BoxFuture<'static, Vec<Result<Answer, Failure>>> {
        let answers = requests.into_iter().map(|request| self.clone().maintain(request));
        Box::pin(futures::future::join_all(answers))
    }

    fn maintain_in_turn(
        self,
        requests: Vec<Maintenance>,
    ) -> BoxFuture<'static, Vec<Result<Answer, Failure>>> {
        Box::pin(async move {
            let mut answers = Vec::new();
            for request in requests {
                answers.push(self.clone().maintain(request).await);
                if answers.last().is_some_and(Result::is_err) {
                    break;
                }
            }
            answers
        })
    }

    /// Does the work, and writes an entry with this text, the command that does the same, and the
    /// outcome.
    pub async fn recorded<T>(
        &self,
        entry: Option<(String, String)>,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let (Some(journal), Some((text, command))) = (self.journal.clone(), entry) else {
            return work.await;
        };
        let begun = super::entry(self, &text).await.ok();
        let answer = work.await;
        // A compaction is asked for again until the members have removed everything.
        let repeated = answer.as_ref().is_err_and(|it| it.kind == FailureKind::Compacted);
        if let Some((header, mut entry)) = begun.filter(|_| !repeated) {
            let failure = answer.as_ref().err().map(|failure| failure.text.clone());
            entry.command = command;
            entry.outcome = Some(EditOutcome { failure, ..EditOutcome::default() });
            let write =
                move || journal.prepare().and_then(|()| journal.write(header.cluster_id, &entry));
            let _ = tokio::task::spawn_blocking(write).await;
        }
        answer
    }
}
