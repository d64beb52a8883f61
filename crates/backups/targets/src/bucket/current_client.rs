//! The client of a bucket, which is made anew whenever a file with its credentials changes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use object_store::ObjectStore;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use pintle_env::Unpoisoned as _;

use super::clouds::{self, CREDENTIAL_FILES, CloudStore};
use crate::Variables;
use crate::url::BucketUrl;

/// The contents of the files with credentials; `None` for one that cannot be read.
type Contents = Vec<Option<Vec<u8>>>;

pub(crate) struct CurrentClient {
    url: BucketUrl,
    /// The directory in the bucket.
    path: Path,
    /// The variables that the first client has used.
    variables: BTreeMap<String, String>,
    current: Mutex<(Contents, Arc<dyn CloudStore>)>,
    last_error: Mutex<String>,
}

impl CurrentClient {
    /// Checks the options and credentials, and sends nothing.
    pub(crate) fn new(url: &BucketUrl, variables: Variables<'_>) -> Result<Self, String> {
        let used = RefCell::new(BTreeMap::new());
        let record = |name: &str| {
            // Values from files often end with a line break.
            let value = Some(variables(name)?.trim().to_owned()).filter(|it| !it.is_empty())?;
            used.borrow_mut().insert(name.to_owned(), value.clone());
            Some(value)
        };
        let path = Path::parse(&url.path).map_err(|error| error.to_string())?;
        let current = Mutex::new((read_files(&record), clouds::connect(url, &record)?));
        Ok(Self {
            url: url.clone(),
            path,
            variables: used.into_inner(),
            current,
            last_error: Mutex::default(),
        })
    }

    /// Returns the client for the directory in the bucket.
    pub(crate) fn get(&self) -> impl ObjectStore + use<> {
        PrefixStore::new(self.of_bucket() as Arc<dyn ObjectStore>, self.path.clone())
    }

    /// Returns at most `count` names from `start` on, and whether there are more.
    pub(crate) async fn list_page(
        &self,
        directory: &str,
        start: &str,
        count: usize,
    ) -> object_store::Result<(Vec<String>, bool)> {
        let root = if self.path.is_root() { String::new() } else { format!("{}/", self.path) };
        let (prefix, offset) = (format!("{root}{directory}/"), Some(format!("{root}{start}")));
        let options = PaginatedListOptions { offset, max_keys: Some(count), ..Default::default() };
        let page = self.of_bucket().list_paginated(Some(&prefix), options).await?;
        let objects = page.result.objects.iter();
        let names = objects.map(|it| it.location.as_ref().trim_prefix(root.as_str()).to_owned());
        Ok((names.collect(), page.page_token.is_some()))
    }

    /// Returns the client. The previous one stays while a file is missing or half written.
    fn of_bucket(&self) -> Arc<dyn CloudStore> {
        let variables = |name: &str| self.variables.get(name).cloned();
        let contents = read_files(&variables);
        let (known, client) = &mut *self.current.lock().unpoisoned();
        if contents != *known {
            match clouds::connect(&self.url, &variables) {
                Ok(new) => (*known, *client) = (contents, new),
                Err(error) if self.is_new_error(&error) => {
                    tracing::warn!(%error, "changed credentials cannot be used");
                }
                Err(_) => {}
            }
        }
        Arc::clone(client)
    }

    fn is_new_error(&self, error: &str) -> bool {
        let mut last = self.last_error.lock().unpoisoned();
        std::mem::replace(&mut *last, error.to_owned()) != error
    }
}

impl std::fmt::Debug for CurrentClient {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("CurrentClient").field("url", &self.url).finish_non_exhaustive()
    }
}

fn read_files(variables: Variables<'_>) -> Contents {
    let paths = CREDENTIAL_FILES.into_iter().filter_map(variables);
    paths.map(|path| std::fs::read(path).ok()).collect()
}
