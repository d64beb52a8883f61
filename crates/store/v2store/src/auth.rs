//! Users, roles and permissions of the v2 API.
//!
//! They are JSON documents below `/2` of the store, which ordinary replicated requests change. The
//! functions only read the store. A caller runs bcrypt and proposes the requests:
//!
//! ```text
//!   Credentials --> authenticate --> [PasswordCheck] --> Client --> check_access (/v2/keys)
//!                                                          |
//!                      method, path and body of a call --> run (/v2/auth) --> Step
//!                                                                              |
//!          Reply <---- NewPassword::next(hash), Proposal::next(result) <-------'
//! ```
//!
//! Files in reading order: `list`, `members`, `error`, `reply`; `permissions`, `roles`, `users`;
//! `records`, `access`; `proposal`, `calls`.

mod access;
mod calls;
mod error;
mod list;
mod members;
mod permissions;
mod proposal;
mod records;
mod reply;
mod roles;
mod users;

use error::AuthError;

pub use access::{Authentication, Client, Credentials, KeyRequest, PasswordCheck, authenticate};
pub use calls::{Call, run};
pub use proposal::{NewPassword, Proposal, Step};
pub(crate) use records::DIRECTORY;
pub use records::is_enabled;
pub use reply::Reply;
pub use users::User;
