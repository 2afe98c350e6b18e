//! Blocking work beside the runtime.
//!
//! Invariant: the program can end while such work runs, unlike with a blocking task of tokio.

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let (sender, outcome) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || drop(sender.send(work())));
    outcome.await?
}
