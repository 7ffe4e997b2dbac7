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

// services converts the services that run, and sorts them. bind has refused cycles.
func (r *reader) services() ([]Service, error) {
	maps.DeleteFunc(r.project.Services, func(_ string, config types.ServiceConfig) bool {
		return config.GetScale() <= 0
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
		return nil, &Error{r.shown(under(r.root, r.Files[0])),
			"the project has no service to run. If its services have profiles, set the variable COMPOSE_PROFILES"}
	}
	after := r.order(byName)
	var all []Service
	added := map[string]bool{}
	var add func(name string)
	add = func(name string) {
		if added[name] {
			return
		}
		added[name] = true
		s := byName[name]
		s.App.Upstreams = map[string]renderer.Upstream{}
		for _, other := range slices.Sorted(slices.Values(after[name])) {
			add(other)
			s.App.Upstreams[label(other)] = renderer.Upstream{App: byName[other].App.Name}
			awaited := r.project.Services[name].DependsOn[other].Condition == types.ServiceConditionHealthy
			awaited = awaited || slices.Contains(r.sharersOf(name), other) // it can't start before the network exists
			if upstream := byName[other]; !awaited && !upstream.Database && upstream.Ends != app.MustEnd && s.Ends != app.MustEnd {
				s.Loose = append(s.Loose, upstream.App.Name)
			}
		}
		s.Reaches, s.Containers = r.reachedBy(s, byName), r.containerNames(s, byName)
		s.Followed = slices.ContainsFunc(names, func(other string) bool { return r.project.Services[other].DependsOn[name].Restart })
		s.Followed = s.Followed || s.App.Container.Options.Network.Lends != ""
		s.Follows = slices.ContainsFunc(names, func(other string) bool { return r.project.Services[name].DependsOn[other].Restart })
		all = append(all, s)
	}
	for _, name := range names {
		add(name)
	}
	errs = slices.Concat(errs, r.checkNetwork(all), r.checkFolders(), r.connectLAN(all))
	r.place(all)
	r.noteExposed()
	r.noteTunnels(all)
	return all, errors.Join(errs...)
}

// order returns for each service those that start before it. Many files leave out depends_on, because Docker restarts a service until the others
// are ready. An update gets only one try, so it also waits for well-known databases, and for services whose address it has.
func (r *reader) order(byName map[string]Service) map[string][]string {
	names := slices.Sorted(maps.Keys(byName))
	after, hosts := map[string][]string{}, map[string]map[string]bool{}
	for _, name := range names {
		hosts[name] = hostsIn(byName[name].App)
		for other := range r.project.Services[name].DependsOn {
			if _, runs := byName[other]; runs {
				after[name] = append(after[name], other)
			}
		}
	}
	calls := func(s, other Service) bool {
		return slices.ContainsFunc(other.Aliases, func(alias string) bool { return hosts[s.Name][strings.ToLower(alias)] })
	}
	for _, waits := range []func(s, other Service) bool{
		func(s, other Service) bool { return other.Database && !s.Database },
		func(s, other Service) bool { return calls(s, other) && !calls(other, s) },
	} {
		for _, name := range names {
			for _, other := range names {
				if waits(byName[name], byName[other]) && !slices.Contains(after[name], other) && !reaches(after, other, name, map[string]bool{}) {
					after[name] = append(after[name], other)
				}
			}
		}
	}
	return after
}

func reaches(edges map[string][]string, from, to string, seen map[string]bool) bool {
	if seen[from] {
		return false
	}
	seen[from] = true
	return from == to || slices.ContainsFunc(edges[from], func(next string) bool { return reaches(edges, next, to, seen) })
}

// address matches a host in a URL, before a port, or as the value of a setting such as DB_HOST.
var address = regexp.MustCompile(`(?i)://(?:[^/\s]*@)?([\w.-]+)|` +
	`(?:host|hostname|server|addr|address)["']?[ \t]*[=: ][ \t]*["']?([\w.-]+)(?:[\s"';,]|$)|([\w.-]+):\d`)

// reachedBy returns the value of Service.Reaches. It errs towards more: any mention counts, and a secret may have any name.
func (r *reader) reachedBy(s Service, byName map[string]Service) (all []string) {
	text := strings.Join(textsOf(s.App, MaxTotalSize), "\n") + fmt.Sprint(" ", s.App.Container.Options)
	words := map[string]bool{}
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), func(c rune) bool { return !isLabel(c) }) {
		words[word] = true
		if len(word) > 2 && word[0] == '-' { // as in ${HOST:-db} and mysql -hdb
			words[word[1:]], words[word[2:]] = true, true
		}
	}
	mentioned := func(name string) bool { return words[strings.Split(name, ".")[0]] }
	secret := renderer.HasPlaceholder(text)
	sharers := r.sharersOf(s.Name)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		other := byName[name]
		_, depends := r.project.Services[s.Name].DependsOn[name]
		depends = depends || slices.Contains(sharers, name)
		if depends || secret || mentioned(other.App.Name) || slices.ContainsFunc(slices.Concat(other.Aliases, r.containerNames(other, byName)), mentioned) {
			all = append(all, name)
		}
	}
	return all
}

func isLabel(c rune) bool {
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_'
}

// textsOf returns the variables and the command of an App, and its files up to a size.
func textsOf(a renderer.App, largest int) []string {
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

const largestConfiguration = 64 << 10

// hostsIn returns, in lower case, the names that an App's variables, command and configuration files seem to use as hosts.
func hostsIn(a renderer.App) map[string]bool {
	hosts := map[string]bool{}
	for _, text := range textsOf(a, largestConfiguration) {
		for _, m := range address.FindAllStringSubmatch(text, -1) {
			hosts[strings.ToLower(m[1]+m[2]+m[3])] = true
		}
	}
	return hosts
}
