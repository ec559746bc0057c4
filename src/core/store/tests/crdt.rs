//! The store with keys that have cells.

mod cell_histories;
mod cells;
mod collections;
mod incarnations;
mod shortcuts;

use super::*;
