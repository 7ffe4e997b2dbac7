package compose

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/traefik"
)

// lookUpPublic knows only the variables that a plan may show.
func (r *reader) lookUpPublic(name string) (string, bool) {
	if name == "COMPOSE_PROJECT_NAME" {
		return r.Name, true
	}
	text, set := r.Variables[name]
	return text, set
}

// withheldLabels returns the name that a plan may show for each "NAME=VALUE" with a private variable. compose-go doesn't tell where a value is from.
func (r *reader) withheldLabels() map[string]string {
	all := map[string]string{}
	for _, v := range r.values {
		if len(v.path) < 4 || v.path[0] != "services" || !slices.Contains([]string{"labels", "deploy.labels"}, strings.Join(v.path[2:len(v.path)-1], ".")) {
			continue
		}
		key := v.path[len(v.path)-1]
		for _, result := range r.withheld[v.text] {
			all[key+"="+result] = key
			if _, err := strconv.Atoi(key); err != nil { // no item of a list
				continue
			}
			name, value, _ := strings.Cut(result, "=")
			shown, _, _ := strings.Cut(v.text, "=")
			if public, _ := template.SubstituteWithOptions(shown, r.lookUpPublic, template.WithoutLogging); public == name {
				shown = name
			}
			all[name+"="+value] = shown
		}
	}
	return all
}

// tellsReplicasApart matches the labels of Traefik that need a server for each replica.
var tellsReplicasApart = regexp.MustCompile(`(?i)^traefik\..*\.loadbalancer\.(sticky|healthcheck|passivehealthcheck|strategy)\b`)

func (c *converter) writtenLabels() map[string]string {
	written := map[string]string{}
	maps.Copy(written, c.config.Labels)
	if c.config.Deploy != nil { // Swarm's files have their routes there
		maps.Copy(written, c.config.Deploy.Labels)
	}
	return written
}

// readLabels sets what a proxy needs to know about the service.
func (c *converter) readLabels() {
	c.Labels = map[string]*string{}
	withheld := c.withheldLabels()
	for name, value := range c.writtenLabels() {
		if (c.App.Replicas > 1 || c.Deploy.Global) && tellsReplicasApart.MatchString(name) {
			c.ignore("the label "+name, "Traefik gets one name for all replicas, which routes to those that are ready")
		}
		if shown, private := withheld[name+"="+value]; private {
			c.Labels[shown] = nil
		} else {
			c.Labels[name] = &value
		}
	}
	if len(c.config.LabelFiles) > 0 {
		c.Labels[traefik.LabelFile] = nil
	}
	for _, port := range c.config.Ports {
		c.Exposed = lowest(c.Exposed, int(port.Target))
	}
	for _, text := range c.config.Expose {
		first, _, _ := strings.Cut(strings.ReplaceAll(text, "/", "-"), "-")
		port, _ := strconv.Atoi(first)
		c.Exposed = lowest(c.Exposed, port)
	}
}

// LowestPort returns the lowest port that the file or the image exposes; 0 for none.
func (s Service) LowestPort(image Image) int { return lowest(s.Exposed, image.Port) }

// lowest takes 0 for none.
func lowest(a, b int) int { return min(cmp.Or(a, b), cmp.Or(b, a)) }
