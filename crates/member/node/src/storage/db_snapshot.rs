//! Snapshots of the db file, for backups and for members that are too far behind.

use std::sync::Arc;

use bytes::Bytes;
use prometheus::HistogramTimer;

use crate::Error;
use crate::observability::metrics::Metrics;
use crate::storage::blocking;

/// A consistent snapshot of the db file.
#[derive(Debug)]
pub struct DbSnapshot {
    tx: Arc<pintle_bolt::ReadTx>,
    /// Measures how long the snapshot is kept.
    _taken: HistogramTimer,
}

impl DbSnapshot {
    /// Returns the whole file, for simulations.
    pub fn bytes(&self) -> Result<Vec<u8>, Error> {
        let mut buf = vec![0; usize::try_from(self.len()).unwrap_or(usize::MAX)];
        let read = self.tx.read_image(0, &mut buf);
        let read = read.map_err(|error| Error::Storage(error.to_string()))?;
        buf.truncate(read);
        Ok(buf)
    }

    /// Takes a snapshot of the last commit.
    pub(crate) fn of(backend: &pintle_mvcc::Backend, metrics: &Metrics) -> Self {
        let taken = metrics.backend_snapshot.start_timer();
        Self { tx: Arc::new(backend.snapshot()), _taken: taken }
    }

    /// Returns the length of the file in bytes.
    pub fn len(&self) -> u64 {
        self.tx.image_len()
    }

    /// Returns whether the file is empty, which it never is.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads bytes of the file on a blocking thread.
    pub async fn read(&self, offset: u64, bytes: usize) -> Result<Bytes, Error> {
        let tx = Arc::clone(&self.tx);
        blocking(move || {
            let mut buf = vec![0; bytes];
            let read = tx
                .read_image(offset, &mut buf)
                .map_err(|error| Error::Storage(error.to_string()))?;
            buf.truncate(read);
            Ok(Bytes::from(buf))
        })
        .await
    }
}
