// etcd's robustness suite, for testing/e2e/long/robustness.
module robustness

go 1.26

require go.etcd.io/etcd/tests/v3 v3.7.1
