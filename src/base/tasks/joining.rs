//! Waits for many futures. The functions of `futures_util` with these names compile a whole queue for
//! each type of future. These share one, at the price of two allocations for each future (decision 29).

use futures_util::TryFutureExt;
use futures_util::future::{self, BoxFuture};

/// Runs the futures at the same time. The outputs are in the order of the futures.
pub fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    join_boxed(boxed(futures))
}

/// Like [`join_all`], but the first error ends all futures.
pub fn try_join_all<'a, T: Send + 'a, E: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let futures = boxed(futures);
    Box::pin(async move {
        let mut outputs = no_outputs(futures.len());
        let mut parts: Vec<BoxFuture<'_, Result<(), E>>> = Vec::new();
        for (future, output) in futures.into_iter().zip(&mut outputs) {
            parts.push(Box::pin(future.map_ok(|done| *output = Some(done))));
        }
        future::try_join_all(parts).await?;
        Ok(unwrapped(outputs))
    })
}

fn join_boxed<'a, T: Send + 'a>(futures: Vec<BoxFuture<'a, T>>) -> BoxFuture<'a, Vec<T>> {
    Box::pin(async move {
        let mut outputs = no_outputs(futures.len());
        let mut parts: Vec<BoxFuture<'_, ()>> = Vec::new();
        for (future, output) in futures.into_iter().zip(&mut outputs) {
            parts.push(Box::pin(async move { *output = Some(future.await) }));
        }
        join_parts(parts).await;
        unwrapped(outputs)
    })
}

fn join_parts(parts: Vec<BoxFuture<'_, ()>>) -> BoxFuture<'_, Vec<()>> {
    Box::pin(future::join_all(parts))
}

fn boxed<'a, T>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> Vec<BoxFuture<'a, T>> {
    let mut boxed: Vec<BoxFuture<'a, T>> = Vec::new();
    for future in futures {
        boxed.push(Box::pin(future));
    }
    boxed
}

fn no_outputs<T>(count: usize) -> Vec<Option<T>> {
    let mut outputs = Vec::new();
    outputs.resize_with(count, || None);
    outputs
}

fn unwrapped<T>(outputs: Vec<Option<T>>) -> Vec<T> {
    let mut done = Vec::with_capacity(outputs.len());
    for output in outputs {
        done.push(output.expect("every future has ended"));
    }
    done
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn outputs_keep_their_order_although_the_last_future_ends_first() {
        let (sender, receiver) = oneshot::channel();
        let first: BoxFuture<'_, &str> = Box::pin(async { receiver.await.unwrap() });
        let last = Box::pin(async { sender.send("first").map(|()| "last").unwrap() });
        assert_eq!(join_all([first, last]).await, ["first", "last"]);
    }

    #[tokio::test]
    async fn error_does_not_wait_for_the_other_futures() {
        let endless: BoxFuture<'_, Result<u8, &str>> = Box::pin(future::pending());
        let failed = Box::pin(future::err("refused"));
        assert_eq!(try_join_all([endless, failed]).await, Err("refused"));
        let both = [1, 2].map(future::ok::<u8, &str>);
        assert_eq!(try_join_all(both).await, Ok(vec![1, 2]));
    }
}
