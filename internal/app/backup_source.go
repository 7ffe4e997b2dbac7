package app

// Source tells a backup agent how to back up an App whose instances form a cluster, such as PostgreSQL. With this description, the agent needs no
// knowledge of the App types. Its JSON is stored in an instance tag, and must stay compatible.
type Source struct {
	// Command finds a member to back up: it exits with status 0 in a member that has all acknowledged writes.
	Command []string `json:"command"`
	// Environment overrides variables of the instance for Command.
	Environment map[string]string `json:"environment,omitempty"`
	// Passes lists texts in the output of Command that count as success, whatever its exit status.
	Passes []string `json:"passes,omitempty"`
	// Volume names the volume that holds the data, by its key in the resource's volumes argument.
	Volume string `json:"volume"`
	// Logs is the folder of the write-ahead log within that volume, if there is one. One path element may be "*".
	Logs string `json:"logs,omitempty"`
}
