package launcher

const (
	// AwaitedKey is the tag of a device that the launcher waits for. If the device is missing, Incus starts the instance anyway, but the launcher
	// doesn't start the program until the device appears.
	AwaitedKey = "user.homelab-ops.awaited"
	// WaitsForDevice is written to the file WaitingFile while such a device is missing, followed by the device's path on the server.
	WaitsForDevice = "device "
)
