//! Reads and changes the [cluster's settings](ClusterSettings).

use kotoba_placement::Register;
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
