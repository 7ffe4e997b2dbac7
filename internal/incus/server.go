package incus

import (
	"slices"
	"strings"
)

// Server is the response to GET /1.0.
type Server struct {
	APIExtensions []string       `json:"api_extensions"`
	APIVersion    string         `json:"api_version"`
	Auth          string         `json:"auth"` // "trusted" or "untrusted"
	AuthMethods   []string       `json:"auth_methods"`
	Config        map[string]any `json:"config"`
	Environment   Environment    `json:"environment"`
}

// Environment describes a server's machine and software.
type Environment struct {
	Addresses               []string        `json:"addresses"`
	Architectures           []string        `json:"architectures"`
	Certificate             string          `json:"certificate"` // PEM; in a cluster, the cluster's certificate
	CertificateFingerprint  string          `json:"certificate_fingerprint"`
	Driver                  string          `json:"driver"`         // such as "lxc | qemu"
	DriverVersion           string          `json:"driver_version"` // one version for each driver
	Firewall                string          `json:"firewall"`       // "nftables" or "xtables"
	OSName                  string          `json:"os_name"`        // NAME in /etc/os-release
	OSVersion               string          `json:"os_version"`     // VERSION_ID there
	Server                  string          `json:"server"`
	ServerName              string          `json:"server_name"`
	ServerVersion           string          `json:"server_version"`
	ServerClustered         bool            `json:"server_clustered"`
	Project                 string          `json:"project"`
	StorageSupportedDrivers []StorageDriver `json:"storage_supported_drivers"`
}

// StorageDriver is a storage driver that the server supports. Unlike elsewhere in the API, its JSON keys are capitalized.
type StorageDriver struct {
	Name    string `json:"Name"`
	Version string `json:"Version"`
	Remote  bool   `json:"Remote"` // volumes are available on all cluster members
}

// IsIncusOS reports whether the server runs IncusOS, which has no shell.
func (s *Server) IsIncusOS() bool { return s.Environment.OSName == "IncusOS" }

// LXCVersion returns the release of LXC, or "" if the server doesn't report it.
func (s *Server) LXCVersion() string {
	drivers, versions := strings.Split(s.Environment.Driver, " | "), strings.Split(s.Environment.DriverVersion, " | ")
	if n := slices.Index(drivers, "lxc"); n >= 0 && n < len(versions) {
		return versions[n]
	}
	return ""
}

// HasExtension reports whether the server has an API extension.
func (s *Server) HasExtension(name string) bool { return slices.Contains(s.APIExtensions, name) }

// ClusterMember is a server in a cluster.
type ClusterMember struct {
	ServerName   string            `json:"server_name"`
	URL          string            `json:"url"`
	Status       string            `json:"status"` // "Online", "Offline", "Evacuated", "Blocked"
	Message      string            `json:"message"`
	Architecture string            `json:"architecture"`
	Roles        []string          `json:"roles"`
	Groups       []string          `json:"groups"`
	Description  string            `json:"description"`
	Config       map[string]string `json:"config"`
}

// Project is a project of the server.
type Project struct {
	Name        string            `json:"name"`
	Description string            `json:"description"`
	Config      map[string]string `json:"config"`
}

// Profile is a profile of the server.
type Profile struct {
	Name        string                       `json:"name"`
	Description string                       `json:"description"`
	Config      map[string]string            `json:"config"`
	Devices     map[string]map[string]string `json:"devices"`
	UsedBy      []string                     `json:"used_by,omitempty"` // URLs; also of instances on offline nodes
}

// StoragePool is a storage pool of the server.
type StoragePool struct {
	Name   string            `json:"name"`
	Driver string            `json:"driver"`
	Status string            `json:"status"`
	Config map[string]string `json:"config"`
}
