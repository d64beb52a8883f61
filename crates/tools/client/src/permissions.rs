//! The roles and permissions of a user, which that user may read itself.

use pintle_proto::authpb::Permission;
use pintle_proto::etcdserverpb::{AuthRoleGetRequest, AuthUserGetRequest};

use crate::{ClusterClient, Error};

impl ClusterClient {
    /// Returns the names of a user's roles.
    pub async fn roles_of(&self, user: &str) -> Result<Vec<String>, Error> {
        Ok(self.read(&AuthUserGetRequest { name: user.to_owned() }).await?.roles)
    }

    /// Returns the permissions of a role.
    pub async fn permissions_of_role(&self, role: &str) -> Result<Vec<Permission>, Error> {
        // A user can have this role although it does not exist. It allows everything.
        if role == "root" {
            return Ok(Vec::new());
        }
        let mut permissions = self.read(&AuthRoleGetRequest { role: role.to_owned() }).await?.perm;
        // Old releases of etcd have stored such permissions, which permit nothing.
        permissions.retain(|permission| !permission.key.is_empty());
        Ok(permissions)
    }

    /// Returns the permissions of all roles of a user.
    pub async fn permissions_of_user(&self, user: &str) -> Result<Vec<Permission>, Error> {
        let mut all = Vec::new();
        for role in self.roles_of(user).await? {
            all.extend(self.permissions_of_role(&role).await?);
        }
        Ok(all)
    }
}
