# Creates the cluster, or joins its control plane. This runs after node.sh.

download kubectl
export KUBECONFIG=/etc/kubernetes/admin.conf
key=$(cat /etc/homelab-ops/secrets/certificate_key)

# In an unprivileged container, the kubelet and kube-proxy can't change the settings of the server's kernel.
install -m 600 /dev/stdin /etc/kubernetes/init.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {ignorePreflightErrors: [SystemVerification]}
bootstrapTokens: [{token: "$token", ttl: 0s}]
certificateKey: "$key"
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: "$version"
controlPlaneEndpoint: "$api_address:6443"
imageRepository: "$registry"
etcd: {local: {imageTag: "$etcd_version"}}
networking: {podSubnet: "$pods", serviceSubnet: "$services"}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
failSwapOn: false
localStorageCapacityIsolation: false
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
END

# The App's endpoint works only when all nodes of a new cluster are healthy. So this node sends its own requests directly to an API server.
use_api_server() {
	iptables -w -t nat -I OUTPUT -d "$api_address" -p tcp --dport 6443 -j DNAT --to-destination "$1"
}
own=$(ip -4 -o address show eth0 | awk -F '[ /]+' '{ print $4; exit }')

until [ -s /etc/homelab-ops/kubernetes/join ]; do sleep 1; done
join=$(cat /etc/homelab-ops/kubernetes/join)

if [ "$join" = init ]; then
	use_api_server "$own"
	kubeadm init --config /etc/kubernetes/init.yaml --upload-certs --skip-token-print --skip-certificate-key-print
	# Kubernetes would delete the encrypted keys after two hours, but each update needs them.
	kubectl -n kube-system patch secret kubeadm-certs -p '{"metadata": {"ownerReferences": null}}'
	exit
fi

use_api_server "$join"
echo "controlPlane: {certificateKey: \"$key\"}" >>/etc/kubernetes/join.yaml
# kubeadm join takes the version from the cluster, so store this node's configuration there first.
for phase in download-certs certs kubeconfig; do
	kubeadm join phase control-plane-prepare $phase --config /etc/kubernetes/join.yaml
done
kubeadm init phase upload-config kubeadm --config /etc/kubernetes/init.yaml
kubeadm join --config /etc/kubernetes/join.yaml
use_api_server "$own"
