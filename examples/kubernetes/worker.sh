# Joins the cluster as a worker. This runs after node.sh.

# Port 80 forwards to the nodePort 30080. A connection directly to a nodePort has no socket on this node, so nothing would close it when
# the node is deleted, and its client would hang.
cat >/etc/systemd/system/ingress.socket <<END
[Socket]
ListenStream=80

[Install]
WantedBy=sockets.target
END
cat >/etc/systemd/system/ingress.service <<END
[Unit]
After=network.target

[Service]
ExecStart=/usr/lib/systemd/systemd-socket-proxyd --connections-max=10000 127.0.0.1:30080
LimitNOFILE=65536
END
systemctl enable --now ingress.socket

kubeadm join --config /etc/kubernetes/join.yaml
