package launcher

const (
	// AwaitedKey is the tag of a device without which Incus starts the instance, but the launcher doesn't start the program.
	AwaitedKey = "user.homelab-ops.awaited"
	// WaitsForDevice begins the content of Waiting while such a device is missing. Its path on the server follows.
	WaitsForDevice = "device "
)
