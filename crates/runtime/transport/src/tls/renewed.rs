//! What was made of key files, made anew when the files change.

use super::material::{Files, read_files};
use super::refused::InvalidProtection;
use keld_config::SslOptions;
use keld_env::{Env, Monotonic};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The files are not looked at more often.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) type Make<C> = fn(&Env, &SslOptions, &Files) -> Result<Arc<C>, InvalidProtection>;

/// See the module's documentation.
pub(super) struct Renewed<C> {
    env: Env,
    options: SslOptions,
    make: Make<C>,
    current: Mutex<Current<C>>,
}

struct Current<C> {
    files: Files,
    made: Arc<C>,
    looked_at: Monotonic,
}

impl<C: Send + Sync + 'static> Renewed<C> {
    /// Reads the files; blocks.
    pub(super) fn new(
        env: &Env,
        options: &SslOptions,
        make: Make<C>,
    ) -> Result<Arc<Self>, InvalidProtection> {
        let files = read_files(&*env.disk, options)?;
        let made = make(env, options, &files)?;
        let current = Mutex::new(Current { files, made, looked_at: env.clock.monotonic() });
        Ok(Arc::new(Self { env: env.clone(), options: options.clone(), make, current }))
    }

    /// What holds now.
    pub(super) async fn get(self: &Arc<Self>) -> Arc<C> {
        let now = self.env.clock.monotonic();
        {
            let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
            if now.saturating_sub(current.looked_at) < PAUSE {
                return Arc::clone(&current.made);
            }
            current.looked_at = now;
        }
        let this = Arc::clone(self);
        self.env.block("read certificates", move || this.look()).await;
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner).made)
    }

    fn look(&self) {
        let files = match read_files(&*self.env.disk, &self.options) {
            Ok(files) => files,
            Err(error) => return tracing::error!(%error, "certificates stay as they were"),
        };
        if self.current.lock().unwrap_or_else(PoisonError::into_inner).files == files {
            return;
        }
        match (self.make)(&self.env, &self.options, &files) {
            Ok(made) => {
                let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
                (current.files, current.made) = (files, made);
                tracing::info!("certificates were renewed");
            }
            Err(error) => tracing::error!(%error, "certificates stay as they were"),
        }
    }
}

impl<C> std::fmt::Debug for Renewed<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Renewed").field("options", &self.options).finish_non_exhaustive()
    }
}
