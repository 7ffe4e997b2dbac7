package incus

// Network is a network of the server, managed or not.
type Network struct {
	Name    string            `json:"name"`
	Type    string            `json:"type"` // "bridge", "ovn", "macvlan", "physical", …
	Managed bool              `json:"managed"`
	Status  string            `json:"status"`
	Config  map[string]string `json:"config"`
	UsedBy  []string          `json:"used_by,omitempty"` // URLs of instances and profiles
}

// NetworkForward forwards ports of a listen address to instances.
type NetworkForward struct {
	ListenAddress string               `json:"listen_address"`
	Location      string               `json:"location,omitempty"`
	Description   string               `json:"description"`
	Config        map[string]string    `json:"config"`
	Ports         []NetworkForwardPort `json:"ports"`
}

// NetworkForwardPort is a rule of a forward. ListenPort and TargetPort may contain several ports and ranges, such as
// "80,443,8000-8010".
type NetworkForwardPort struct {
	Description   string `json:"description"`
	Protocol      string `json:"protocol"` // "tcp" or "udp"
	ListenPort    string `json:"listen_port"`
	TargetPort    string `json:"target_port,omitempty"`
	TargetAddress string `json:"target_address"`
}
