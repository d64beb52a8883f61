//! Tests the store against a simple model, with damaged files and for compatibility with etcd.

mod compare;
mod concurrent;
mod etcd_compat;
mod helpers;
mod large;
mod model;
mod random;
mod range_size;
mod remaining_rows;
mod store;
mod usage;
mod work;
