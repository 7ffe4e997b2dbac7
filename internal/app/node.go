package app

// NodeStatus is the status of a node of an Incus cluster, in lower case. The values are stored in Terraform's private state.
type NodeStatus string

// Values of NodeStatus. A standalone server is always online.
const (
	NodeOnline    NodeStatus = "online"
	NodeOffline   NodeStatus = "offline"   // the node doesn't respond, regardless of the status that Incus reports
	NodeEvacuated NodeStatus = "evacuated" // the node has been evacuated, and still responds
	NodeBlocked   NodeStatus = "blocked"   // the node is waiting for another node to be upgraded
	NodeRemoved   NodeStatus = "no member" // Incus no longer lists the node
)
