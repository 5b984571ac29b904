//! A supervisor that sets no limit, and cancels nothing.

use std::sync::Arc;

use kotoba_isolation::{PropertyReads, Supervisor};
use kotoba_query::{Failure, Monitor, Pool};

#[derive(Debug)]
pub(crate) struct Unlimited {
    pool: Pool,
    properties: PropertyReads,
}

impl Default for Unlimited {
    fn default() -> Self {
        Self { pool: Pool::new(usize::MAX), properties: PropertyReads::default() }
    }
}

impl Monitor for Unlimited {
    fn check(&self) -> Result<(), Failure> {
        Ok(())
    }

    fn reads_properties(&self, names: &[Arc<str>]) {
        self.properties.add(names);
    }

    fn reads_all_properties(&self) {
        self.properties.add_all();
    }
}

impl Supervisor for Unlimited {
    fn pool(&self) -> &Pool {
        &self.pool
    }

    fn statement_bytes_max(&self) -> usize {
        usize::MAX
    }

    fn properties(&self) -> &PropertyReads {
        &self.properties
    }
}
