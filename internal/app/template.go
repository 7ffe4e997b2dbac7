package app

import (
	"regexp"
	"strconv"
)

// template matches the placeholders that Docker Swarm fills in. Any other text in braces is the application's own.
var template = regexp.MustCompile(`\{\{\s*\.(Node\.(?:ID|Hostname)|Service\.(?:ID|Name)|Task\.(?:ID|Name|Slot))\s*\}\}`)

// HasTemplate reports whether FillTemplates would change a text.
func HasTemplate(text string) bool { return template.MatchString(text) }

// FillTemplates fills in what Docker Swarm would for an instance. service is its name there, such as shop_web.
func (id Identity) FillTemplates(text, service string) string {
	slot := id.Replica // of a global service, it is the node
	if n, err := strconv.Atoi(slot); err == nil {
		slot = strconv.Itoa(n + 1)
	}
	values := map[string]string{
		"Node.ID": id.Node, "Node.Hostname": id.Node, "Service.ID": id.App, "Service.Name": service,
		"Task.ID": id.Instance, "Task.Name": service + "." + slot + "." + id.Instance, "Task.Slot": slot,
	}
	return template.ReplaceAllStringFunc(text, func(found string) string { return values[template.FindStringSubmatch(found)[1]] })
}
