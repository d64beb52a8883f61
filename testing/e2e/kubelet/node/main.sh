# shellcheck shell=bash
# Runs the scenario $1 inside of the sandbox that `run` has made.
set -Eeuo pipefail
shopt -s inherit_errexit

if grep -Eq '^ *0 +0 ' /proc/self/uid_map; then
  echo 'this would change the machine: use testing/e2e/kubelet/run' >&2
  exit 1
fi

readonly FILES=$KIT/testing/e2e/kubelet/node
export KUBECONFIG=/etc/kubernetes/admin.conf
# shellcheck source=testing/e2e/kubelet/node/checks.sh
. "$FILES/checks.sh"
# shellcheck source=testing/e2e/kubelet/node/node.sh
. "$FILES/node.sh"
# shellcheck source=testing/e2e/kubelet/node/writer.sh
. "$FILES/writer.sh"
# shellcheck source=testing/e2e/kubelet/node/release.sh
. "$FILES/release.sh"

# Prints the state of the cluster after a failure.
describe_failure() {
  local pod
  ((BASH_SUBSHELL == 0)) || return 0
  kubectl get pods,pvc --all-namespaces --request-timeout=5s || true
  for pod in $(kubectl get pods -o name --request-timeout=5s); do
    kubectl logs --prefix --tail=5 "$pod" | cut -c -400 || true
  done
  echo "failed at ${BASH_SOURCE[-2]##*/}:${BASH_LINENO[-3]}: $1"
}
trap 'describe_failure "$BASH_COMMAND"' ERR

prepare_sandbox
# shellcheck source=/dev/null
. "$FILES/../scenarios/$1.sh"
