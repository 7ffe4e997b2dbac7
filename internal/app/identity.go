package app

import "strconv"

// Identity identifies an instance.
type Identity struct {
	App        string
	Replica    string
	Node       string // node it runs on; empty until the server has chosen one
	Instance   string
	Generation int
}

// Environment returns the identity as environment variables.
func (id Identity) Environment() map[string]string {
	return map[string]string{
		"HOMELABOPS_APP":        id.App,
		"HOMELABOPS_REPLICA":    id.Replica,
		"HOMELABOPS_NODE":       id.Node,
		"HOMELABOPS_INSTANCE":   id.Instance,
		"HOMELABOPS_GENERATION": strconv.Itoa(id.Generation),
	}
}
