//! Reads and changes the [cluster's settings](ClusterSettings).

use kotoba_placement::{Register, Registers};
use kotoba_query::{Value, show};
use kotoba_rpc::{
    error::ClusterError,
    types::settings::{ClusterSettings, SETTINGS},
};

use crate::{effects::DeferredChange, manager::TransactionManager, transaction::Transaction};

impl TransactionManager {
    /// The settings as far as this node knows them.
    pub fn settings(&self) -> ClusterSettings {
        ClusterSettings::decode(
            self.router.handle.shared.default_database.registers().get(Register::Settings),
        )
    }

    pub(crate) fn has_automatic_partitions(&self) -> bool {
        self.router
            .handle
            .shared
            .directory()
            .get(self.database().id)
            .is_some_and(|database| database.is_automatic)
    }

    /// Adds the settings to the registers of a backup.
    pub(crate) fn save_settings(&self, registers: &mut Registers) {
        // Even empty settings tell the previous release's restore that the backup implies no older defaults.
        registers.set(Register::Settings, self.settings().encode());
        ClusterSettings::mark_automatic_partitions(registers, self.has_automatic_partitions());
    }

    pub(crate) async fn change_setting(&self, name: &str, value: Option<&str>) -> Result<(), ClusterError> {
        let cluster = self.cluster()?;
        let changing = cluster.registers.change_register(Register::Settings, |bytes| {
            let mut settings = ClusterSettings::decode(bytes);
            settings.set(name, value)?;
            Ok(Some(settings.encode()).filter(|changed| changed != bytes))
        });
        changing.await.map(drop)
    }
}

impl Transaction {
    /// The rows of `db.settings`, with the transaction's own changes.
    pub(crate) async fn settings_rows(&self) -> Result<Vec<Vec<Value>>, ClusterError> {
        self.manager.refresh_registers().await?;
        let mut settings = self.manager.settings();
        for change in self.deferred() {
            if let DeferredChange::Setting(name, value) = change {
                settings.set(name, value.as_deref())?;
            }
        }
        let row = |(name, default)| {
            [name, settings.get(name), default].map(|text| Value::String(text.into())).into()
        };
        Ok(SETTINGS.map(row).into())
    }

    pub(crate) async fn set_setting(&mut self, name: &Value, value: &Value) -> Result<(), ClusterError> {
        let text =
            |value: &Value| if let Value::String(text) = value { text.to_string() } else { show(value) };
        let (name, value) = (text(name), (*value != Value::Null).then(|| text(value)));
        ClusterSettings::default().set(&name, value.as_deref())?;
        self.defer(DeferredChange::Setting(name, value)).await
    }
}
