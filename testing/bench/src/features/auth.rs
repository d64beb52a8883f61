//! Logins, tokens and permissions.

use pintle_proto::authpb::{Permission, permission};
use pintle_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserGrantRoleRequest,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest,
};
use pintle_proto::rpc;

use super::client::{PUTS_PER_TXN, end_of, get, grant, key, put, shuffled, txn};
use super::trial::Trial;
use super::trial::Work::{Constant, Linear};
use crate::auth::{USER, create_user, log_in};
use crate::grpc::{Connection, MessageStream};
use crate::server::ServerFeatures;

/// Starts a member with authentication, whose user may use the keys below `app/`.
fn start(trial: &mut Trial, options: &str) -> anyhow::Result<Connection> {
    let url = trial.start(ServerFeatures::default(), options)?;
    let member = trial.prepare(Connection::open(&url))?;
    trial.prepare(create_user(&member, "app/".into(), end_of("app/")))?;
    Ok(member)
}

pub(super) fn run(trial: &mut Trial) -> anyhow::Result<()> {
    let (member, numbers) = (start(trial, "")?, shuffled(0..200 * trial.scale));
    let (root, user) =
        trial.measure("auth: first logins of 2 users, which hash a password", Constant, async {
            Ok((log_in(&member, "root").await?, log_in(&member, USER).await?))
        })?;
    trial.repeat("auth: further logins", Linear, trial.scale, async |_| {
        log_in(&member, USER).await
    })?;
    let count = numbers.len();
    let name = "auth: gets with a simple token";
    trial.repeat(name, Linear, count, async |at| user.unary(&get(numbers[at])).await)?;
    let id = trial.prepare(grant(&user, 0))?;
    trial.repeat("auth: puts that share a lease", Linear, count / 2, async |at| {
        user.unary(&PutRequest { lease: id, ..put(numbers[at]) }).await
    })?;
    // Each renewal needs the permission for all keys of the lease.
    let mut stream = trial.prepare(MessageStream::open(&user, rpc::LEASE_KEEP_ALIVE.path))?;
    trial.repeat("auth: 100 renewals of that lease", Linear, 100, async |_| {
        stream.send(&LeaseKeepAliveRequest { id })?;
        stream.receive::<LeaseKeepAliveResponse>().await
    })?;
    roles(trial, &root, &user)?;
    for (method, algorithm) in [("RS256", "RSA"), ("ES256", "EC -pkeyopt ec_paramgen_curve:P-256")]
    {
        trial.stop_all()?;
        trial
            .prepare(trial.execute(&format!("openssl genpkey -out key -algorithm {algorithm}")))?;
        let key = trial.dir.join("key");
        let options = format!("--auth-token=jwt,priv-key={},sign-method={method}", key.display());
        let member = start(trial, &format!("{options} --bcrypt-cost=4"))?;
        let user = trial.prepare(log_in(&member, USER))?;
        let name = format!("auth: gets with a JWT, {method}");
        trial.repeat(&name, Linear, count, async |at| user.unary(&get(numbers[at])).await)?;
    }
    Ok(())
}

fn roles(trial: &Trial, root: &Connection, user: &Connection) -> anyhow::Result<()> {
    trial.repeat("auth: creating and granting roles", Linear, 30 * trial.scale, async |at| {
        let name = format!("role{at}");
        root.unary(&AuthRoleAddRequest { name: name.clone() }).await?;
        let (prefix, perm_type) = (format!("team{at}/"), permission::Type::Readwrite.into());
        let perm = Some(Permission { perm_type, range_end: end_of(&prefix), key: prefix.into() });
        root.unary(&AuthRoleGrantPermissionRequest { name: name.clone(), perm }).await?;
        root.unary(&AuthUserGrantRoleRequest { user: USER.into(), role: name }).await
    })?;
    let name = "auth: 2,000 gets of a user with many roles";
    trial.repeat(name, Constant, 2000, async |at| user.unary(&get(at)).await)?;
    trial.repeat("auth: 50 transactions of 100 puts, likewise", Constant, 50, async |at| {
        let puts =
            (0..PUTS_PER_TXN).map(|it| PutRequest { key: key(10_000 + it * 50 + at), ..put(it) });
        user.unary(&txn(puts)).await
    })
}
