package compose

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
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

// privateLabel is a label with a private variable.
type privateLabel struct {
	shown     string // the name that a plan may show without the value
	variables []privateValue
}

// privateLabels returns them by their "NAME=VALUE". compose-go doesn't tell where a value is from.
func (r *reader) privateLabels() map[string]privateLabel {
	all := map[string]privateLabel{}
	add := func(label, shown string, s substitution) {
		all[label] = privateLabel{shown, slices.Concat(all[label].variables, s.variables)}
	}

	for _, v := range r.values {
		if len(v.path) < 4 || v.path[0] != "services" || !slices.Contains([]string{"labels", "deploy.labels"}, strings.Join(v.path[2:len(v.path)-1], ".")) {
			continue
		}
		key := v.path[len(v.path)-1]
		for _, s := range r.withheld[v.text] {
			add(key+"="+s.result, key, s)
			if _, err := strconv.Atoi(key); err != nil { // no item of a list
				continue
			}
			name, value, _ := strings.Cut(s.result, "=")
			shown, _, _ := strings.Cut(v.text, "=")
			if public, _ := template.SubstituteWithOptions(shown, r.lookUpPublic, template.WithoutLogging); public == name {
				shown = name
			}
			add(name+"="+value, shown, s)
		}
	}
	return all
}

// secretVariable matches DB_PASSWORD and APIKEY, but neither KEYCLOAK_HOST nor AUTH_DOMAIN.
var secretVariable = regexp.MustCompile(`(?i)pass(word|wd|phrase)|secret|token|credential|(pass|pwd?|key|salt|hash|private)s?(_|\d|$)`)

// mayBeSecret reports whether a variable is a secret, has the name of one, or contains one.
func (r *reader) mayBeSecret(v privateValue) bool {
	const shortest = 8 // a shorter value is a part of others by chance
	isPart := func(other privateValue) bool {
		return secretVariable.MatchString(other.name) && len(other.text) >= shortest && strings.Contains(v.text, other.text)
	}
	return renderer.HasPlaceholder(v.text) || secretVariable.MatchString(v.name) || slices.ContainsFunc(r.private, isPart)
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
	c.FormerLabels = map[string]*string{}
	private := c.privateLabels()
	for name, value := range c.writtenLabels() {
		if (c.App.Replicas > 1 || c.Deploy.Global) && tellsReplicasApart.MatchString(name) {
			c.ignore("the label "+name, "Traefik gets one name for all replicas, which routes to those that are ready")
		}

		isWithheld := func(v privateValue) bool { return c.mayBeSecret(v) || !traefik.OnlyRoutes(name, value, v.text) }
		switch label, isPrivate := private[name+"="+value]; {
		case !isPrivate:
			c.Labels[name] = &value
			c.FormerLabels[name] = &value
		case !slices.ContainsFunc(label.variables, isWithheld):
			c.Labels[name] = &value
			c.FormerLabels[label.shown] = nil
		default:
			c.Labels[label.shown] = nil
			c.FormerLabels[label.shown] = nil
		}
	}
	if len(c.config.LabelFiles) > 0 {
		c.Labels[listing.LabelFile] = nil
		c.FormerLabels[listing.LabelFile] = nil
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
