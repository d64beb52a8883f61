//! The steps of a call that the caller has to run.

use std::collections::VecDeque;
use std::fmt;

use pintle_proto::etcdserverpb::Request;

use super::records::{self, DIRECTORY, ENABLED, role_path, user_path};
use super::roles::Role;
use super::users::User;
use super::{AuthError, Reply};
use crate::{Error, ErrorCode, Reader};

/// The next step of a call.
#[derive(Debug)]
pub enum Step {
    /// The call is finished.
    Reply(Reply),
    /// A password must be hashed.
    HashPassword(NewPassword),
    /// A request must be replicated.
    Propose(Proposal),
}

/// A password for a user that will be written.
pub struct NewPassword {
    password: String,
    user: User,
    is_new: bool,
    writes: Writes,
    reply: Reply,
}

/// Keeps the password out of logs.
impl fmt::Debug for NewPassword {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("NewPassword").finish_non_exhaustive()
    }
}

impl NewPassword {
    /// Returns the password to hash.
    pub fn password(&self) -> &str {
        &self.password
    }

    /// Continues with the hash, for example `$2a$10$...`
    pub fn next(mut self, hash: String) -> Step {
        self.user.password_hash = hash;
        self.writes.put_user(&self.user, self.is_new);
        self.writes.then(self.reply)
    }
}

/// A request to replicate, and those after it.
#[derive(Debug)]
pub struct Proposal {
    write: Write,
    rest: Writes,
    reply: Reply,
}

impl Proposal {
    /// Returns the request, without an id.
    pub fn request(&self) -> &Request {
        &self.write.request
    }

    /// Continues with the result of the request.
    pub fn next(self, result: Result<(), Error>) -> Step {
        match (result, self.write.expected) {
            (Err(error), Expected::Error(code, reason)) if error.code == code => {
                Step::Reply(reason.into())
            }
            (Err(error), Expected::Exists) if error.code == ErrorCode::KeyExists => {
                self.rest.then(self.reply)
            }
            (Err(error), _) => Step::Reply(error.into()),
            (Ok(()), _) => self.rest.then(self.reply),
        }
    }
}

#[derive(Debug)]
struct Write {
    request: Request,
    expected: Expected,
}

/// The error of the store that has a meaning for the call.
#[derive(Debug)]
enum Expected {
    None,
    /// Another call has created the same directory.
    Exists,
    Error(ErrorCode, AuthError),
}

/// The requests of a call, in their order.
#[derive(Debug)]
pub(super) struct Writes(VecDeque<Write>);

impl Writes {
    /// Begins with the directories if they are missing.
    pub(super) fn new(reader: &Reader) -> Self {
        let mut writes = Self(VecDeque::new());
        if !records::has_directories(reader) {
            // The slashes are those of etcd.
            for path in [DIRECTORY, "/2/users/", "/2/roles/"] {
                let request = Request { dir: Some(true), ..put(path, "", false) };
                writes.push(request, Expected::Exists);
            }
            writes.push(put(ENABLED, "false", false), Expected::Exists);
        }
        writes
    }

    pub(super) fn put_user(&mut self, user: &User, is_new: bool) {
        let request = put(&user_path(&user.name), user.to_json(), !is_new);
        self.push(request, exists_if(is_new, || AuthError::UserExists(user.name.clone())));
    }

    pub(super) fn put_role(&mut self, role: &Role, is_new: bool) {
        let request = put(&role_path(&role.name), role.to_json(), !is_new);
        self.push(request, exists_if(is_new, || AuthError::RoleExists(role.name.clone())));
    }

    pub(super) fn put_enabled(&mut self, is_enabled: bool) {
        self.push(put(ENABLED, is_enabled.to_string(), true), Expected::None);
    }

    pub(super) fn delete_user(&mut self, name: &str) {
        self.delete(user_path(name), AuthError::DeletedUserNotFound(name.to_owned()));
    }

    pub(super) fn delete_role(&mut self, name: &str) {
        self.delete(role_path(name), AuthError::DeletedRoleNotFound(name.to_owned()));
    }

    fn delete(&mut self, path: String, if_missing: AuthError) {
        let request = Request {
            method: Some("DELETE".to_owned()),
            path: Some(path.into()),
            prev_exist: Some(true),
            ..Request::default()
        };
        self.push(request, Expected::Error(ErrorCode::KeyNotFound, if_missing));
    }

    fn push(&mut self, request: Request, expected: Expected) {
        self.0.push_back(Write { request, expected });
    }

    /// Hashes the password of a user before the user is written.
    pub(super) fn hash(self, password: String, user: User, is_new: bool, reply: Reply) -> Step {
        Step::HashPassword(NewPassword { password, user, is_new, writes: self, reply })
    }

    /// Returns the first request, or the reply if there is none left.
    pub(super) fn then(mut self, reply: Reply) -> Step {
        match self.0.pop_front() {
            Some(write) => Step::Propose(Proposal { write, rest: self, reply }),
            None => Step::Reply(reply),
        }
    }
}

fn exists_if(is_new: bool, reason: impl FnOnce() -> AuthError) -> Expected {
    if is_new { Expected::Error(ErrorCode::KeyExists, reason()) } else { Expected::None }
}

fn put(path: &str, value: impl Into<Vec<u8>>, prev_exist: bool) -> Request {
    Request {
        method: Some("PUT".to_owned()),
        path: Some(path.to_owned().into()),
        val: Some(value.into().into()),
        prev_exist: Some(prev_exist),
        ..Request::default()
    }
}
