package app

// NodeStatus is the status of a cluster's member in Incus, in lower case. Private state has it.
type NodeStatus string

// The statuses. A standalone server is online.
const (
	NodeOnline    NodeStatus = "online"
	NodeOffline   NodeStatus = "offline"   // it doesn't answer, whatever Incus says
	NodeEvacuated NodeStatus = "evacuated" // and it answers
	NodeBlocked   NodeStatus = "blocked"   // it waits for the upgrade of another member
	NodeRemoved   NodeStatus = "no member" // Incus no longer lists it
)
