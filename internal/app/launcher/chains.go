package launcher

// ChainsFile is a file that lists Incus's chains in the server's nftables, one per line. It lets a plan detect that the firewall was flushed, without
// writing anything to the server.
//
// The launcher's helper process on the server (see NATCleaner) keeps the file up to date in the instance's log folder. The name is chosen because the
// Incus API serves only log files with certain names, such as snapshot_*.
const ChainsFile = "snapshot_nftables.log"

// Prefixes of the chain names in ChainsFile.
const (
	BridgeChain = "fwd."   // followed by the name of a bridge; Incus creates this chain together with the bridge's NAT and ACL rules
	PortChain   = "prert." // followed by [PROJECT_]INSTANCE.DEVICE
)
