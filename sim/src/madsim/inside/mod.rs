//! The simulation of the whole program, inside the process that runs one seed.

mod auditor;
mod availability;
mod capacity;
mod certificates;
mod clients;
mod clock;
mod cluster;
mod databases;
mod disk;
mod drills;
mod emptied;
mod false_alarms;
mod faults;
mod file;
mod health;
mod host;
mod load;
mod log_image;
mod main;
mod object_store;
mod operator;
mod profile;
mod random;
mod regions;
mod registers;
mod run;
mod scaling;
mod scenario;
mod store;
mod stream;
mod swarm;
mod transactions;
mod upgrade;
mod verdict;
mod wire;
mod work_limit;

pub use self::{
    main::main,
    run::{Settings, run},
};
