package app

import (
	"regexp"
	"strconv"
)

// swarmPlaceholder matches the placeholders that Docker Swarm expands, such as {{.Task.Slot}}. Any other text in braces belongs to the application.
var swarmPlaceholder = regexp.MustCompile(`\{\{\s*\.(Node\.(?:ID|Hostname)|Service\.(?:ID|Name)|Task\.(?:ID|Name|Slot))\s*\}\}`)

// HasTemplate reports whether text contains a placeholder that FillTemplates would expand.
func HasTemplate(text string) bool { return swarmPlaceholder.MatchString(text) }

// FillTemplates expands the Docker Swarm placeholders in text with the values for the instance id. service is the name that the service would have in
// Swarm, such as "shop_web".
func (id Identity) FillTemplates(text, service string) string {
	// Swarm numbers its slots from 1, whereas ordinals start at 0. A global service has one replica per node, and the node's name is its slot.
	slot := id.Replica
	if n, err := strconv.Atoi(slot); err == nil {
		slot = strconv.Itoa(n + 1)
	}

	values := map[string]string{
		"Node.ID": id.Node, "Node.Hostname": id.Node, "Service.ID": id.App, "Service.Name": service,
		"Task.ID": id.Instance, "Task.Name": service + "." + slot + "." + id.Instance, "Task.Slot": slot,
	}
	return swarmPlaceholder.ReplaceAllStringFunc(text, func(found string) string { return values[swarmPlaceholder.FindStringSubmatch(found)[1]] })
}
