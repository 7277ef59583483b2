//! The return type of asynchronous functions whose body only this crate compiles.

use std::pin::Pin;

/// A future that may borrow its function's arguments.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
