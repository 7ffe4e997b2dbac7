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

// This file computes Service.Labels, which Terraform shows in plans and from which the routes of a reverse proxy can be built. Labels may use private
// variables (secrets, and values from env files), whose values must not be revealed that way.

// lookUpPublic looks up a variable among those that a plan may show, which excludes secrets and env files.
func (r *reader) lookUpPublic(name string) (string, bool) {
	if name == "COMPOSE_PROJECT_NAME" {
		return r.Name, true
	}
	text, set := r.Variables[name] // the stack's argument `variables`
	return text, set
}

// privateLabel describes a label that uses private variables.
type privateLabel struct {
	publicName string // the label's name, with private variables left unexpanded
	variables  []privateValue
}

// privateLabels returns the labels that use private variables, keyed by "NAME=VALUE" after substitution. compose-go doesn't report where a value came
// from, so they are reconstructed from the recorded substitutions.
func (r *reader) privateLabels() map[string]privateLabel {
	all := map[string]privateLabel{}
	add := func(label, shown string, s substitution) {
		all[label] = privateLabel{shown, slices.Concat(all[label].variables, s.variables)}
	}

	for _, v := range r.scalars { // the YAML values as they are written in the files, each with its path of keys
		isLabel := len(v.keyPath) >= 4 && v.keyPath[0] == "services" &&
			slices.Contains([]string{"labels", "deploy.labels"}, strings.Join(v.keyPath[2:len(v.keyPath)-1], "."))
		if !isLabel {
			continue
		}

		key := v.keyPath[len(v.keyPath)-1] // the label's name in a map, or its index in a list
		for _, s := range r.privateSubstitutions[v.text] {
			add(key+"="+s.result, key, s)
			if _, err := strconv.Atoi(key); err != nil { // the labels are written as a map
				continue
			}

			// The labels are a list of "NAME=VALUE", so the name may contain variables too.
			name, value, _ := strings.Cut(s.result, "=")
			shown, _, _ := strings.Cut(v.text, "=")
			if public, _ := template.SubstituteWithOptions(shown, r.lookUpPublic, template.WithoutLogging); public == name {
				shown = name // the name uses only public variables, so it may be shown expanded
			}
			add(name+"="+value, shown, s)
		}
	}
	return all
}

// secretVariable matches variable names that suggest a secret, such as DB_PASSWORD and APIKEY, but not KEYCLOAK_HOST or AUTH_DOMAIN.
var secretVariable = regexp.MustCompile(`(?i)pass(word|wd|phrase)|secret|token|credential|(pass|pwd?|key|salt|hash|private)s?(_|\d|$)`)

// mayBeSecret reports whether a variable is a declared secret, has a name that suggests a secret, or contains the value of a variable with such a
// name.
func (r *reader) mayBeSecret(v privateValue) bool {
	const shortest = 8 // a shorter value could occur in other values by chance
	isPart := func(other privateValue) bool {
		return secretVariable.MatchString(other.name) && len(other.value) >= shortest && strings.Contains(v.value, other.value)
	}
	isDeclaredSecret := renderer.HasPlaceholder(v.value) // the value of a declared secret is replaced with a placeholder
	return isDeclaredSecret || secretVariable.MatchString(v.name) || slices.ContainsFunc(r.privateValues, isPart)
}

// perReplicaLabel matches the Traefik labels that only work if Traefik knows each replica as a separate server.
var perReplicaLabel = regexp.MustCompile(`(?i)^traefik\..*\.loadbalancer\.(sticky|healthcheck|passivehealthcheck|strategy)\b`)

// allLabels returns the service's labels, overridden by those under deploy.
func (c *converter) allLabels() map[string]string {
	written := map[string]string{}
	maps.Copy(written, c.config.Labels)
	if c.config.Deploy != nil { // files for Swarm keep their routes there
		maps.Copy(written, c.config.Deploy.Labels)
	}
	return written
}

// readLabels sets the fields that a reverse proxy needs: Labels, and Exposed, the lowest container port. A nil value in Labels means that the label
// exists, but is withheld.
func (c *converter) readLabels() {
	c.Labels = map[string]*string{}
	private := c.privateLabels()
	for name, value := range c.allLabels() {
		if (c.App.Replicas > 1 || c.Deploy.Global) && perReplicaLabel.MatchString(name) {
			c.noteIgnored("the label "+name, "Traefik gets one name for all replicas, which routes to those that are ready")
		}

		isWithheld := func(v privateValue) bool { return c.mayBeSecret(v) || !traefik.OnlyRoutes(name, value, v.value) }
		switch label, isPrivate := private[name+"="+value]; {
		case !isPrivate:
			c.Labels[name] = &value
		case !slices.ContainsFunc(label.variables, isWithheld): // its private variables are no secrets, and only serve Traefik's routing
			c.Labels[name] = &value
		default:
			c.Labels[label.publicName] = nil
		}
	}
	if len(c.config.LabelFiles) > 0 { // label_file is not read, so one withheld label represents its content
		c.Labels[listing.LabelFile] = nil
	}

	for _, port := range c.config.Ports {
		c.Exposed = lowerPort(c.Exposed, int(port.Target))
	}
	for _, text := range c.config.Expose {
		first, _, _ := strings.Cut(strings.ReplaceAll(text, "/", "-"), "-") // "80/tcp" and "80-90" both give 80
		port, _ := strconv.Atoi(first)
		c.Exposed = lowerPort(c.Exposed, port)
	}
}

// LowestPort returns the lowest port that the file or the image exposes, or 0 if there is none.
func (s Service) LowestPort(image Image) int { return lowerPort(s.Exposed, image.Port) }

// lowerPort returns the lower of two ports. A port of 0 means none, and is only returned if both are 0.
func lowerPort(a, b int) int { return min(cmp.Or(a, b), cmp.Or(b, a)) }
