package launcher

// Resolver holds Compose's dns and dns_search for a service that also has to resolve the names of other services. Its JSON names are part of app.Format.
type Resolver struct {
	Servers []string `json:"servers,omitempty"`
	Search  []string `json:"search,omitempty"`
}

// ServerResolvConf is where a starting container has the server's /etc/resolv.conf, from which the launcher takes the search domains. Incus's API doesn't
// tell them.
const ServerResolvConf = "/" + serverResolvConf

const serverResolvConf = "dev/.server-resolv.conf"

// ServerResolvConfLine is the line of raw.lxc that mounts ServerResolvConf.
const ServerResolvConfLine = "lxc.mount.entry = /etc/resolv.conf " + serverResolvConf + " none bind,ro,create=file,optional 0 0"
