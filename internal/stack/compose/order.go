package compose

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file converts all services of a project and determines their start order. Besides depends_on, it infers dependencies from the host names that
// appear in each service's settings.

// convertServices converts the services that have at least one replica, and returns them in start order. It relies on buildProject having rejected
// dependency cycles.
func (r *reader) convertServices() ([]Service, error) {
	maps.DeleteFunc(r.project.Services, func(_ string, config types.ServiceConfig) bool {
		return config.GetScale() <= 0
	})
	maps.DeleteFunc(r.project.Services, func(name string, _ types.ServiceConfig) bool {
		step, isStep := r.preStartSteps[name]
		return isStep && r.project.Services[step.parent].Name == ""
	})
	r.findAdopted()

	errs := []error{r.checkProjectKeys()}
	byName := map[string]Service{}
	names := slices.Sorted(maps.Keys(r.project.Services))
	for _, name := range names {
		s, found := r.convert(r.project.Services[name])
		byName[name], errs = s, append(errs, found...)
	}
	if len(names) == 0 {
		return nil, &Error{r.displayPath(absPath(r.terraformRoot, r.Files[0])),
			"the project has no service to run. If its services have profiles, set the variable COMPOSE_PROFILES"}
	}

	startsAfter := r.startOrder(byName)
	var all []Service
	added := map[string]bool{}
	// add appends a service to all, after the services that start before it, and fills in the fields that relate it to other services.
	var add func(name string)
	add = func(name string) {
		if added[name] {
			return
		}
		added[name] = true
		s := byName[name]
		s.App.Upstreams = map[string]renderer.Upstream{}
		for _, other := range slices.Sorted(slices.Values(startsAfter[name])) {
			add(other)
			s.App.Upstreams[slug(other)] = renderer.Upstream{App: byName[other].App.Name}
			// s.Loose lists the services that start before s, but whose health s doesn't wait for, because they may only become healthy once s runs.
			// s does wait if it asks to or shares other's network, if other is a database, or if either is a job that must run to its end (MustEnd).
			isAwaited := r.project.Services[name].DependsOn[other].Condition == types.ServiceConditionHealthy
			isAwaited = isAwaited || slices.Contains(r.networkPeers(name), other) // a shared network must exist before the service can start
			if upstream := byName[other]; !isAwaited && !upstream.Database && upstream.Ends != app.MustEnd && s.Ends != app.MustEnd {
				s.Loose = append(s.Loose, upstream.App.Name)
			}
		}

		s.Reaches, s.Containers = r.servicesUsedBy(s, byName), r.containerNames(s, byName)
		// A dependent restarts after its dependency is updated if depends_on has restart: true, or if it shares that service's network. Followed marks
		// such a dependency, and Follows a dependent with restart: true. Network.Lends is set if other services share this one's network.
		s.Followed = slices.ContainsFunc(names, func(other string) bool { return r.project.Services[other].DependsOn[name].Restart })
		s.Followed = s.Followed || s.App.Container.Options.Network.Lends != ""
		s.Follows = slices.ContainsFunc(names, func(other string) bool { return r.project.Services[name].DependsOn[other].Restart })
		all = append(all, s)
	}
	for _, name := range names {
		add(name)
	}

	errs = slices.Concat(errs, r.checkConflicts(all), r.checkNestedFolders(), r.connectLAN(all))
	r.assignSegments(all)
	r.noteUnprotectedDatabases()
	r.noteGluetunFirewall(all)
	return all, errors.Join(errs...)
}

// startOrder maps each service to the services that must start before it.
//
// Many Compose files omit depends_on, because Docker keeps restarting a service until the others are ready. An update gets only one attempt, so a
// service also waits for well-known databases, and for the services whose host names appear in its settings. An inferred dependency is skipped if it
// would create a cycle.
func (r *reader) startOrder(byName map[string]Service) map[string][]string {
	names := slices.Sorted(maps.Keys(byName))
	startsAfter, hosts := map[string][]string{}, map[string]map[string]bool{}
	for _, name := range names {
		hosts[name] = hostsIn(byName[name].App)
		for other := range r.project.Services[name].DependsOn {
			if _, runs := byName[other]; runs {
				startsAfter[name] = append(startsAfter[name], other)
			}
		}
	}

	mentionsHost := func(s, other Service) bool {
		return slices.ContainsFunc(other.Aliases, func(alias string) bool { return hosts[s.Name][strings.ToLower(alias)] })
	}
	// The rule for databases comes first, so that it wins if the two rules together would form a cycle.
	for _, waits := range []func(s, other Service) bool{
		func(s, other Service) bool { return other.Database && !s.Database },
		func(s, other Service) bool { return mentionsHost(s, other) && !mentionsHost(other, s) },
	} {
		for _, name := range names {
			for _, other := range names {
				if waits(byName[name], byName[other]) && !slices.Contains(startsAfter[name], other) && !hasPath(startsAfter, other, name, map[string]bool{}) {
					startsAfter[name] = append(startsAfter[name], other)
				}
			}
		}
	}
	return startsAfter
}

// hasPath reports whether the directed graph edges has a path between from and to. seen holds the nodes that were already visited.
func hasPath(edges map[string][]string, from, to string, seen map[string]bool) bool {
	if seen[from] {
		return false
	}
	seen[from] = true
	return from == to || slices.ContainsFunc(edges[from], func(next string) bool { return hasPath(edges, next, to, seen) })
}

// hostReference matches a host name in a URL, before a port, or as the value of a setting such as DB_HOST.
var hostReference = regexp.MustCompile(`(?i)://(?:[^/\s]*@)?([\w.-]+)|` +
	`(?:host|hostname|server|addr|address)["']?[ \t]*[=: ][ \t]*["']?([\w.-]+)(?:[\s"';,]|$)|([\w.-]+):\d`)

// servicesUsedBy returns the services that s depends on or may connect to. In doubt, it includes a service. Any mention
// of a name counts, and if s uses a secret, all services count, because the secret could contain any name.
func (r *reader) servicesUsedBy(s Service, byName map[string]Service) (all []string) {
	text := strings.Join(configTexts(s.App, MaxTotalSize), "\n") + fmt.Sprint(" ", s.App.Container.Options)
	words := map[string]bool{}
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), func(c rune) bool { return !isHostNameChar(c) }) {
		words[word] = true
		if len(word) > 2 && word[0] == '-' { // "-db" in ${HOST:-db} and "-hdb" in mysql -hdb both name db
			words[word[1:]], words[word[2:]] = true, true
		}
	}

	mentioned := func(name string) bool { return words[strings.Split(name, ".")[0]] }
	usesSecret := renderer.HasPlaceholder(text)
	peers := r.networkPeers(s.Name)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		other := byName[name]
		_, depends := r.project.Services[s.Name].DependsOn[name]
		depends = depends || slices.Contains(peers, name)
		if depends || usesSecret || mentioned(other.App.Name) ||
			slices.ContainsFunc(slices.Concat(other.Aliases, r.containerNames(other, byName)), mentioned) {
			all = append(all, name)
		}
	}
	return all
}

func isHostNameChar(c rune) bool {
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_'
}

// configTexts returns the App's command, its environment variables as "NAME=VALUE", and the content of its files of at most largest bytes.
func configTexts(a renderer.App, largest int) []string {
	texts, files := []string{strings.Join(slices.Concat(a.Container.Command, a.Container.Args), " ")}, slices.Clone(a.Files)
	for name, value := range a.Environment {
		texts = append(texts, name+"="+value)
	}
	for _, v := range a.Volumes {
		if v.Common != nil {
			files = append(files, v.Common.Files...)
		}
	}
	for _, f := range files {
		if len(f.Content) <= largest {
			texts = append(texts, f.Content)
		}
	}
	return texts
}

// maxConfigFileSize is the size of the largest file that is treated as a configuration file and searched for hosts and ports.
const maxConfigFileSize = 64 << 10

// hostsIn returns, in lower case, the names that an App's variables, command and configuration files seem to use as hosts.
func hostsIn(a renderer.App) map[string]bool {
	hosts := map[string]bool{}
	for _, text := range configTexts(a, maxConfigFileSize) {
		for _, m := range hostReference.FindAllStringSubmatch(text, -1) {
			hosts[strings.ToLower(m[1]+m[2]+m[3])] = true // only one of the three groups matches
		}
	}
	return hosts
}
