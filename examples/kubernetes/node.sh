# Prepares a node for kubeadm. cloud-init runs this at the first start, with the variables of main.tf.

apt-get update
DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends containerd containernetworking-plugins iptables iproute2 curl ca-certificates

download() {
	curl -fsSL --retry 5 -o "/usr/local/bin/$1" "$downloads/v$version/bin/linux/$(dpkg --print-architecture)/$1"
	chmod +x "/usr/local/bin/$1"
}
download kubeadm
download kubelet

# An unprivileged container can't load AppArmor profiles for pods, or protect them from the OOM killer.
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$(kubeadm config images list --kubernetes-version "$version" --image-repository "$registry" | grep /pause:)"
  disable_apparmor = true
  restrict_oom_score_adj = true
  cni = { bin_dir = "/usr/lib/cni", conf_template = "/etc/containerd/cni.template" }
  registry = { config_path = "/etc/containerd/certs.d" }
  containerd.runtimes.runc = { runtime_type = "io.containerd.runc.v2", options = { SystemdCgroup = true } }
END

# The network of the pods. All nodes are on one bridge, so each node only has to answer ARP for its own pods.
cat >/etc/containerd/cni.template <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "dataDir": "/run/cni", "subnet": "{{.PodCIDR}}", "routes": [{"dst": "0.0.0.0/0"}]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}
]}
END
cat >/usr/local/bin/prepare-node <<END
#!/bin/sh -e
mount --make-rshared /
cd /proc/sys/net/ipv4
echo 1 | tee ip_forward conf/eth0/proxy_arp >/dev/null
# A new node may get the pod addresses of a deleted one. So answer at once, and soon ask everyone again who has an address.
cd neigh/eth0
echo 0 | tee proxy_delay delay_first_probe_time ucast_solicit locktime >/dev/null
echo 3 >mcast_resolicit
echo 5000 >base_reachable_time_ms
ip route replace $pods dev eth0 proto kernel # systemd-networkd deletes other routes that it doesn't know
rule="POSTROUTING -s $pods ! -d $pods -j MASQUERADE"
iptables -w -t nat -C \$rule 2>/dev/null || iptables -w -t nat -A \$rule
END
chmod +x /usr/local/bin/prepare-node
prepare-node

cat >/etc/systemd/system/kubelet.service <<'END'
[Unit]
Wants=network-online.target
After=network-online.target containerd.service

[Service]
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
ExecStartPre=/usr/local/bin/prepare-node
ExecStart=/usr/local/bin/kubelet --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS \
  --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf
Restart=always
RestartSec=5

[Install]
WantedBy=multi-user.target
END
systemctl enable kubelet
systemctl restart containerd

# SystemVerification needs the configuration of the server's kernel, which a container can't read.
token=$(cat /etc/homelab-ops/secrets/token)
install -D -m 600 /dev/stdin /etc/kubernetes/join.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
nodeRegistration: {ignorePreflightErrors: [SystemVerification]}
discovery:
  bootstrapToken: {apiServerEndpoint: "$api_address:6443", token: "$token", unsafeSkipCAVerification: true}
END
