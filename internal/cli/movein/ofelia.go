package movein

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file translates the labels of Ofelia, a scheduler that needs Docker, into Compose's jobs. The jobs copy the text of the files as it is written, so
// that no value of a variable ends up in main.tf.

const jobsGuideURL = app.ManualURL + "guides/jobs.md"

// ofeliaJob is a job in the labels ofelia.KIND.NAME.*.
type ofeliaJob struct {
	kind, name string
	service    compose.InspectedService // the service with the labels
	written    map[string]string        // the parameters, before variables are substituted
	schedule   string
}

func ofeliaJobsOf(s compose.InspectedService) (all []*ofeliaJob) {
	if !compose.IsOfelia(s.Image) && (s.Labels["ofelia.enabled"] != "true" || !isMigrated(s)) {
		return nil
	}
	for _, label := range slices.Sorted(maps.Keys(s.WrittenLabels)) {
		parts := strings.SplitN(label, ".", 4)
		if len(parts) < 4 || parts[0] != "ofelia" {
			continue
		}
		if last := len(all) - 1; last < 0 || all[last].kind != parts[1] || all[last].name != parts[2] {
			all = append(all, &ofeliaJob{kind: parts[1], name: parts[2], service: s, written: map[string]string{}})
		}

		job, parameter := all[len(all)-1], strings.ToLower(parts[3])
		job.written[parameter] = s.WrittenLabels[label]
		if parameter == "schedule" {
			job.schedule = s.Labels[label]
		}
	}
	return all
}

// ofeliaZone returns the time zone in which Ofelia evaluates the schedules of all projects.
func ofeliaZone(projects []*project) string {
	for _, p := range projects {
		for _, s := range p.Services {
			if compose.IsOfelia(s.Image) && s.Zone != "" {
				return s.Zone
			}
		}
	}
	return ""
}

// translateOfelia adds a job for each of Ofelia's, or a TODO that says why it can't.
func (r *resource) translateOfelia(zone string) {
	for _, s := range r.project.Services {
		if compose.IsOfelia(s.Image) && slices.ContainsFunc(s.Mounts, func(m compose.Mount) bool { return m.Kind == compose.BindMount }) {
			r.todof("If service %s has jobs in an INI file, they are not translated. Write them as jobs: %s", s.Name, jobsGuideURL)
		}

		for _, job := range ofeliaJobsOf(s) {
			if err := r.addJob(job, zone); err != nil {
				r.todof("Ofelia's job %s is NOT TRANSLATED and won't run, because %s. See %s", job.name, err, jobsGuideURL)
			}
		}
	}
}

func (r *resource) addJob(job *ofeliaJob, zone string) error {
	cron, err := cronOfOfelia(job.schedule)
	if err != nil {
		return err
	}

	if job.service.Written == nil {
		return errNotWritten(job.service)
	}

	var definition object
	switch job.kind {
	case "job-exec":
		definition, err = r.execJob(job)
	case "job-run":
		definition, err = r.runJob(job)
	default:
		err = fmt.Errorf("a %s has no counterpart", job.kind)
	}
	if err != nil {
		return err
	}

	definition["user"] = cmp.Or(job.written["user"], "root") // Ofelia's default
	for _, variable := range ofeliaList(job.written["environment"]) {
		name, value, _ := strings.Cut(variable, "=")
		definition.child("environment")[name] = value
	}
	schedule := object{"cron": cron}
	if zone != "" {
		schedule["timezone"] = zone
	}
	definition["triggers"] = object{"schedule": []any{schedule}}

	name := strings.Trim(invalidNameChars.ReplaceAllString(strings.ToLower(job.name), "-"), "-")
	for name == "" || slices.Contains(r.project.Declared, name) || r.composeOverride.child("jobs")[name] != nil {
		name = strings.TrimPrefix(name+"-job", "-")
	}
	r.composeOverride.child("jobs")[name] = definition
	r.todof("Ofelia's job %s is now the job %s, at %q in %s. It has a container of its own, so try it with `homelabops run %s %[2]s`.",
		job.name, name, cron, cmp.Or(zone, "UTC"), r.input.Name)
	return nil
}

func errNotWritten(s compose.InspectedService) error {
	return fmt.Errorf("service %s comes from an included file, or can't be read without the values of its variables", s.Name)
}

var (
	// needsItsContainer matches commands that work with the processes, sockets or loopback interface of the service.
	needsItsContainer = regexp.MustCompile(`localhost|127\.0\.0\.1|\[::1\]|\.sock\b|\b(p?kill(all)?|reload|reopen|supervisorctl|systemctl|s6-\w+)\b`)
	namesHost         = regexp.MustCompile(`\s(-h|--host|--uri)|://`)
)

// execJob translates a command that Ofelia runs inside a service. The job gets that service's image, variables, mounts and networks.
func (r *resource) execJob(job *ofeliaJob) (object, error) {
	s, command := job.service, job.written["command"]
	if compose.IsOfelia(s.Image) {
		at := slices.IndexFunc(r.project.Services, func(other compose.InspectedService) bool {
			return slices.Contains([]string{other.ContainerName, r.project.input.Name + "-" + other.Name + "-1"}, job.written["container"])
		})
		if at < 0 || job.written["container"] == "" {
			return nil, fmt.Errorf("its container %q is not in this project", job.written["container"])
		}
		s = r.project.Services[at]
	}

	switch {
	case s.Written == nil:
		return nil, errNotWritten(s)
	case command == "":
		return nil, errors.New("it has no command")
	case needsItsContainer.MatchString(command), compose.IsDatabaseImage(s.Image) && !namesHost.MatchString(command):
		return nil, fmt.Errorf("its command seems to need the processes or sockets of service %s. Let it connect to the host %[1]s instead", s.Name)
	case s.Written["network_mode"] != nil:
		return nil, fmt.Errorf("service %s has network_mode", s.Name)
	case r.project.hasUndeclaredVolume(s):
		return nil, fmt.Errorf("service %s has data in a volume that only its image declares. Give that volume a name", s.Name)
	}

	definition := object{"entrypoint": command}
	for _, key := range []string{"image", "env_file", "working_dir", "secrets", "configs", "extra_hosts", "dns", "dns_search", "group_add"} {
		if value := s.Written[key]; value != nil {
			definition[key] = asValue(value)
		}
	}
	for name, value := range s.WrittenEnvironment {
		definition.child("environment")[name] = value
	}
	if networks, _ := s.Written["networks"].(map[string]any); len(networks) > 0 {
		definition["networks"] = listOf(slices.Sorted(maps.Keys(networks)))
	}
	if len(s.Mounts)+len(s.VolumesFrom) > 0 {
		definition["volumes_from"] = []any{s.Name}
	}
	return definition, nil
}

// hasUndeclaredVolume reports whether the service's container has a volume that the files don't mention.
func (p *project) hasUndeclaredVolume(s compose.InspectedService) bool {
	return slices.ContainsFunc(p.containerOf(s.Name).Mounts, func(m dockerMount) bool { return m.Type == "volume" && p.isUndeclared(s, m) })
}

// runJob translates a job for which Ofelia starts a container.
func (r *resource) runJob(job *ofeliaJob) (object, error) {
	for _, parameter := range []string{"container", "volumes-from"} {
		if job.written[parameter] != "" {
			return nil, fmt.Errorf("its %s names another container", parameter)
		}
	}
	if job.written["image"] == "" {
		return nil, errors.New("it has no image")
	}

	definition := object{}
	for _, key := range []string{"image", "command", "entrypoint", "hostname"} {
		if value, isSet := job.written[key]; isSet {
			definition[key] = value
		}
	}
	if volumes := ofeliaList(job.written["volume"]); len(volumes) > 0 {
		if at := slices.IndexFunc(volumes, func(v string) bool { return !path.IsAbs(v) || strings.Contains(v, "docker.sock") }); at >= 0 {
			return nil, fmt.Errorf("its mount %s is no plain folder of the server", volumes[at])
		}
		definition["volumes"] = listOf(volumes)
	}
	if name := job.written["network"]; name != "" {
		if r.project.Networks[name] == "" {
			return nil, fmt.Errorf("its network %s is not in this project", name)
		}
		definition["networks"] = []any{r.project.Networks[name]}
	}
	return definition, nil
}

// ofeliaList parses a parameter that is either one value or a list in JSON.
func ofeliaList(text string) (all []string) {
	if json.Unmarshal([]byte(text), &all) != nil && text != "" {
		return []string{text}
	}
	return all
}

// asValue converts a part of a Compose file into a value for expression.
func asValue(v any) any {
	switch v := v.(type) {
	case map[string]any:
		all := object{}
		for key, item := range v {
			if item != nil {
				all[key] = asValue(item)
			}
		}
		return all
	case []any:
		all := []any{}
		for _, item := range v {
			all = append(all, asValue(item))
		}
		return all
	}
	return v
}
