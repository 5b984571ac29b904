//! How a node divides its memory.

use std::time::Duration;

use kotoba_rpc::types::{FullCopy, ResourceLimits};
use kotoba_runtime::process;

/// The memory assumed where the system does not tell.
const MEMORY_ASSUMED: u64 = 4 << 30;
/// Set aside for storage caches, replication and connections.
const BASE_BYTES: usize = 512 << 20;

/// [`ResourceLimits`] with the defaults filled in.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    pub(crate) query_bytes: usize,
    pub(crate) statement_bytes: usize,
    pub(crate) transaction_bytes: usize,
    pub(crate) projection_bytes: usize,
    pub(crate) full_copy: FullCopy,
    /// Threads for long statements. Each has a stack and a heap segment.
    pub threads: usize,
    pub(crate) timeout: Option<Duration>,
}

impl Budget {
    /// The budget within this process's limits, which it logs.
    pub fn of_process(limits: &ResourceLimits) -> Self {
        let configured = limits.memory_bytes.map(|bytes| (bytes, "configured"));
        let (memory, source) =
            configured.or_else(process::memory_limit).unwrap_or((MEMORY_ASSUMED, "assumed"));
        let budget = Self::new(limits, memory);
        tracing::info!(
            query_mib = budget.query_bytes >> 20,
            statement_mib = budget.statement_bytes >> 20,
            transaction_mib = budget.transaction_bytes >> 20,
            projection_mib = budget.projection_bytes >> 20,
            statement_threads = budget.threads,
            transaction_timeout = budget.timeout.map(tracing::field::debug),
            "limits for {} MiB of memory ({source})",
            memory >> 20
        );
        budget
    }

    fn new(limits: &ResourceLimits, memory: u64) -> Self {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let memory = size(memory);
        // Statements get this much and the projection half of it. The rest is headroom for the allocator and the page cache.
        let spare = (memory.saturating_sub(BASE_BYTES) / 2).max(memory / 8);
        let query_bytes = limits.query_memory_bytes.map_or(spare, size);
        Self {
            query_bytes,
            statement_bytes: limits.statement_memory_bytes.map_or(query_bytes / 2, size),
            transaction_bytes: limits.transaction_memory_bytes.map_or(query_bytes / 2, size),
            projection_bytes: limits.projection_memory_bytes.map_or(spare / 2, size),
            full_copy: limits.full_copy,
            threads: (memory / (16 << 20)).clamp(8, 256),
            timeout: limits.transaction_timeout.filter(|timeout| !timeout.is_zero()),
        }
    }

    /// Bytes of all temporary files together.
    #[cfg(not(madsim))]
    pub fn spill_bytes(&self) -> u64 {
        (self.statement_bytes as u64).saturating_mul(32)
    }

    /// Stored bytes that a node returns for one round of a scan. Decoded, they take up to forty times as many.
    pub(crate) fn page_bytes(&self) -> usize {
        (self.statement_bytes / 64).min(16 << 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_the_documented_ones() {
        for (memory, expected) in [
            (512, [64, 32, 32]),
            (1024, [256, 128, 128]),
            (4096, [1792, 896, 896]),
            (32_768, [16_128, 8064, 8064]),
        ] {
            let budget = Budget::new(&ResourceLimits::default(), memory << 20);
            assert_eq!(
                [budget.query_bytes, budget.statement_bytes, budget.projection_bytes]
                    .map(|bytes| bytes >> 20),
                expected
            );
        }
    }
}
