//! An in-memory `_schemas` log and its state.

use keld_registry::{ApiRequest, Record, RegistryError, ResponseBody, ServerInfo, State, handle};
use std::collections::BTreeMap;

#[derive(Clone, Default)]
pub(crate) struct World {
    pub(crate) state: State,
    pub(crate) log: BTreeMap<i64, Record>,
    next: i64,
}

impl World {
    /// Handles a Schema Registry request, and appends the resulting records to the simulated
    /// `_schemas` log.
    pub(crate) fn call(&mut self, call: &ApiRequest) -> Result<ResponseBody, RegistryError> {
        let about = ServerInfo { cluster_id: "cluster".to_owned(), version: "1".to_owned() };
        let plan = handle(&self.state, call, &about)?;
        for record in plan.records {
            self.append(record).unwrap();
        }
        Ok(plan.answer)
    }

    /// Appends `record`, valid or not, to the simulated `_schemas` log, applies it, and describes
    /// the result.
    pub(crate) fn append(&mut self, record: Record) -> Result<String, String> {
        let offset = self.next;
        self.next += 1;
        let (key, value) = &record;
        let applied =
            self.state.apply_timed(offset, Some(1000 + offset), Some(key), value.as_deref());
        self.log.insert(offset, record);
        match applied {
            Ok(applied) => Ok(format!("{applied:?}")),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns a copy whose simulated `_schemas` log is fully compacted: it has the last record of
    /// each key, and no tombstones.
    pub(crate) fn compacted(&self) -> Self {
        let mut last = BTreeMap::new();
        for (offset, (key, _)) in &self.log {
            last.insert(key.clone(), *offset);
        }
        let mut log = self.log.clone();
        log.retain(|offset, (key, value)| last[key] == *offset && value.is_some());
        Self { state: replayed(&log), log, next: self.next }
    }
}

/// Replays a log into a new state.
pub(crate) fn replayed(log: &BTreeMap<i64, Record>) -> State {
    let mut state = State::default();
    for (offset, (key, value)) in log {
        // Unreadable records are skipped after a restart too.
        let _ = state.apply_timed(*offset, Some(1000 + offset), Some(key), value.as_deref());
    }
    state
}

/// Builds a request, such as `GET /subjects?deleted=true`, with a body.
pub(crate) fn call(method: &str, target: &str, body: &str) -> ApiRequest {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let parts = path.split('/').filter(|part| !part.is_empty());
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    ApiRequest {
        method: method.to_owned(),
        path: parts.map(|part| part.replace("%2F", "/")).collect(),
        query: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        body: body.as_bytes().to_vec(),
    }
}
