package renderer

import "strings"

// Controlled is implemented by App types with ports that control their cluster or carry its replication. The engine closes these ports to all but the
// App's own instances and the server, unless the user has published them.
type Controlled interface {
	ControlPorts(a App) []ControlPort
}

// ControlPort is such a port. It is stored as JSON in the tag app.KeyControlPorts.
type ControlPort struct {
	Port int `json:"port"`
	// ForClients also admits the Apps that name this App in upstreams.
	ForClients bool `json:"for_clients,omitempty"`
	// OnlyAs is for the port on which a database serves its data. If it is set, the port is closed only while an App names this App under one of these
	// keys of upstreams, which means that the data controls another cluster.
	OnlyAs []string `json:"only_as,omitempty"`
}

// filterMarker precedes the lines of raw.lxc that close the control ports at each start. They come last, and change while the instance runs.
const filterMarker = "# Control ports:\n"

// CutPortFilter splits a value of raw.lxc into the lines for the control ports, and all others.
func CutPortFilter(value string) (others, filter string) {
	others, filter, _ = strings.Cut("\n"+value, "\n"+filterMarker)
	return strings.TrimPrefix(others, "\n"), filter
}

// WithPortFilter is the reverse of CutPortFilter.
func WithPortFilter(others, filter string) string {
	switch {
	case filter == "":
		return others
	case others == "":
		return filterMarker + filter
	}
	return others + "\n" + filterMarker + filter
}
