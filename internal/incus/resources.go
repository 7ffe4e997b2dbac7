package incus

import "context"

// Resources describes the hardware of a server.
type Resources struct {
	Memory struct {
		Used  int64 `json:"used"`
		Total int64 `json:"total"`
	} `json:"memory"`
	GPU struct {
		Cards []Hardware `json:"cards"`
	} `json:"gpu"`
	PCI struct {
		Devices []Hardware `json:"devices"`
	} `json:"pci"`
	USB struct {
		Devices []Hardware `json:"devices"`
	} `json:"usb"`
}

// Hardware is a GPU, a PCI device or a USB device.
type Hardware struct {
	VendorID   string `json:"vendor_id"`
	ProductID  string `json:"product_id"`
	PCIAddress string `json:"pci_address"` // empty for USB devices
}

// GetResources reads the hardware of the server, or of the cluster member selected with UseTarget.
func (c *Client) GetResources(ctx context.Context) (*Resources, error) {
	var resources Resources
	if _, err := c.get(ctx, call{path: apiPath("resources"), global: true, target: true}, &resources); err != nil {
		return nil, err
	}
	return &resources, nil
}

// ProjectState holds a project's resource usage and limits.
type ProjectState struct {
	// Resources has keys such as "instances", "memory", "disk" and "disk.<pool>".
	Resources map[string]ProjectResource `json:"resources"`
}

// ProjectResource is the usage and the limit of one resource. Limit is -1 if there is no limit.
type ProjectResource struct{ Limit, Usage int64 }

// GetProjectState reads a project's resource usage and limits.
func (c *Client) GetProjectState(ctx context.Context, name string) (*ProjectState, error) {
	var state ProjectState
	if _, err := c.get(ctx, call{path: apiPath("projects", name, "state"), global: true}, &state); err != nil {
		return nil, err
	}
	return &state, nil
}
