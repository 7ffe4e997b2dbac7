package launcher

// ChainsFile lists the chains of Incus in the server's nftables, one on each line. NATCleaner keeps it up to date in the log folder of its
// instance, so that a plan can notice a flushed firewall without a write. Incus serves only logs with a few names, such as snapshot_*.
const ChainsFile = "snapshot_nftables.log"

// These begin the names of the chains in ChainsFile.
const (
	BridgeChain = "fwd."   // before the name of a bridge. Incus creates it together with the bridge's NAT and ACL.
	PortChain   = "prert." // before [PROJECT_]INSTANCE.DEVICE
)
