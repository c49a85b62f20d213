#!/bin/bash
# Installs, upgrades and scales the chart against a real API server, under the restricted profile.
# There is no kubelet, so pods are admitted and stay pending: pods.sh runs them.
# shellcheck source=deploy/tests/containers/shared.sh
. "$(dirname "$0")/containers/shared.sh"
need etcd kube-apiserver kube-controller-manager kubectl helm openssl jq
isolate
export HOME=$scratch KUBECONFIG=$scratch/kubeconfig

token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" >tokens.csv
openssl genrsa -out accounts.key 2048 2>/dev/null
etcd --data-dir etcd >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --cert-dir certs \
    --advertise-address 127.0.0.1 --endpoint-reconciler-type none --token-auth-file tokens.csv \
    --authorization-mode RBAC --service-cluster-ip-range 198.18.1.0/24 \
    --service-account-{key,signing-key}-file=accounts.key \
    --service-account-issuer https://localhost >apiserver.log 2>&1 &
eventually test -s certs/apiserver.crt
{
    kubectl config set-cluster test --server https://127.0.0.1:6443 \
        --certificate-authority certs/apiserver.crt
    kubectl config set-credentials admin --token "$token"
    kubectl config set-context test --cluster test --user admin --namespace shop
    kubectl config use-context test
} >/dev/null
eventually kubectl get --raw /readyz
kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --controllers statefulset,serviceaccount,disruption,job,garbagecollector,pvc-protection \
    >controllers.log 2>&1 &
kubectl create namespace shop >/dev/null
kubectl label namespace shop pod-security.kubernetes.io/enforce=restricted >/dev/null
eventually kubectl get serviceaccount default

upgrade() {
    helm upgrade --install aether "$root/deploy/chart" \
        --values "$tests/containers/everything.yaml" "$@"
}
has_pods() { [[ $(kubectl get pods -l app.kubernetes.io/name=aether -o name | wc -l) == "$1" ]]; }
secret() { kubectl get secret aether -o 'jsonpath={.data.secret}'; }
revision() { kubectl get statefulset aether -o 'jsonpath={.status.updateRevision}'; }
job_pod() { kubectl get pods -l job-name=aether-leave -o name | grep .; }
has_no_job() { ! job_pod; }
job_may() { kubectl auth can-i --as system:serviceaccount:shop:aether-leave "$@"; }
# Reports how the job's pod has ended, as a kubelet would.
end_job() {
    eventually job_pod
    kubectl patch "$(job_pod)" --subresource status -p "{\"status\":{\"phase\":\"$1\"}}" >/dev/null
}

echo "install and scale up"
expect 0 'etcd: aether.shop.svc:2379' upgrade
eventually has_pods 4
first_secret=$(secret)
first_revision=$(revision)
upgrade --set replicas=6 >/dev/null
eventually has_pods 6
[[ $(revision) == "$first_revision" ]] || fail "scaling restarts the pods"

echo "refuse what isn't safe"
expect 1 'can never change' upgrade --set replicas=6,founders=5
expect 1 'start with a letter' helm template 1.x "$root/deploy/chart"
more=(--set 'replicas=6,settings.cluster.stores={default,events}')
expect 1 'stores/events is new' upgrade "${more[@]}"
helm template aether "$root/deploy/chart" --set founders=5 -s templates/statefulset.yaml >five.yaml
expect 1 Forbidden kubectl replace --dry-run=server -f five.yaml

echo "upgrade"
upgrade "${more[@]}" --set adding=true >/dev/null
upgrade "${more[@]}" >/dev/null
is_revised() { [[ $(revision) != "$first_revision" ]]; }
eventually is_revised

echo "a pod that can't leave stays"
upgrade >failed.log 2>&1 &
end_job Failed
! wait $! || fail "the upgrade went on without its job"
expect 0 6 kubectl get statefulset aether -o 'jsonpath={.spec.replicas}'
kubectl delete job aether-leave >/dev/null
eventually has_no_job

echo "scale down"
upgrade >/dev/null &
eventually job_pod
expect 0 yes job_may create pods/aether-5 --subresource exec
expect 1 no job_may create pods/aether-3 --subresource exec
# The steps that need no running pod are run, with the job's rights.
kubectl get job aether-leave -o json | jq -r '.spec.template.spec | (.initContainers + .containers)[]
    | .args | select(.[0] != "exec") | join(" ")' >steps
xargs -L1 kubectl --as system:serviceaccount:shop:aether-leave <steps >/dev/null
end_job Succeeded
wait $!
eventually has_pods 4

echo "scale up again"
expect 1 'delete pvc data-aether-4' upgrade --set replicas=5
kubectl delete pvc data-aether-4 >/dev/null
upgrade --set replicas=5 >/dev/null
eventually has_pods 5

echo "uninstall, and install on the same volumes"
helm uninstall aether >/dev/null
eventually has_pods 0
expect 1 'can never change' upgrade --set founders=5
upgrade >/dev/null
eventually has_pods 4
[[ $(secret) == "$first_secret" ]] || fail "the secret has changed"
echo "$name: ok"
