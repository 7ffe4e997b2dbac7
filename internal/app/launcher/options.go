package launcher

// Options are the settings that follow from an App's configuration alone, and that Incus can't provide. They are part of its hash, unlike the rest
// of Settings, which also depends on the image and the server.
type Options struct {
	Groups          []string `json:"groups,omitempty"`  // additional groups, by name or ID
	DroppedCaps     uint64   `json:"dropped,omitempty"` // bit mask of the capabilities that no process may have
	NoNewPrivileges bool     `json:"no_new_privileges,omitempty"`
	Umask           *int     `json:"umask,omitempty"`
	Stdin           bool     `json:"stdin,omitempty"` // connect standard input to the console instead of leaving it empty
	Unset           []string `json:"unset,omitempty"` // environment variables to remove, in case the image sets them
	// RestartOnFailure restarts the instance unless the program exits with status 0. Incus alone can't distinguish success from failure.
	RestartOnFailure bool   `json:"on_failure,omitempty"`
	PostStart        []Hook `json:"post_start,omitempty"`
	PreStop          []Hook `json:"pre_stop,omitempty"`
	// Shares lists the NFS and SMB mounts, sorted by path.
	Shares []Share `json:"shares,omitempty"`
	// SharedVolumes lists the volumes that are in shared storage.
	SharedVolumes []SharedVolume `json:"shared,omitempty"`
	// StagedFiles lists the files whose destination is on a tmpfs, a share or a folder of the server. The provider writes them below Staging, and the
	// launcher puts them in place.
	StagedFiles []string `json:"staged,omitempty"`
	// ReadOnlyTmpfs lists the tmpfs mounts that the launcher makes read-only, because Incus 7.0 can't mount a read-only tmpfs.
	ReadOnlyTmpfs []string `json:"locked,omitempty"`
	// Templates makes the provider expand Docker Swarm's placeholders in the environment variables and in Hostname.
	Templates bool   `json:"templates,omitempty"`
	Hostname  string `json:"hostname,omitempty"`
	// HasStaticAddress is set if a service gets its address on the stack's bridge without DHCP, provided that the server supports that.
	HasStaticAddress bool `json:"static,omitempty"`
	// Network is set if the service's network is anything other than a single device on the stack's bridge.
	Network Network `json:"network,omitzero"`
	// Docker is set if the service mounts Docker's socket.
	Docker Docker `json:"docker,omitzero"`
	// Resolver is set if a service with dns or dns_search also resolves the names of other services.
	Resolver Resolver `json:"resolver,omitzero"`
	// Job is set if the program runs only at scheduled times or on request.
	Job *Job `json:"job,omitempty"`
}

// Hook is a command that runs next to the main process, after its start or before its stop. Empty fields default to the values in Settings.
type Hook struct {
	Command   []string          `json:"command"`
	User      string            `json:"user,omitempty"`
	Dir       string            `json:"dir,omitempty"`
	Variables map[string]string `json:"variables,omitempty"`
}

// Hooks returns the hooks for the command PostStart or PreStop.
func (o Options) Hooks(command string) []Hook {
	if command == PostStart {
		return o.PostStart
	}
	return o.PreStop
}
