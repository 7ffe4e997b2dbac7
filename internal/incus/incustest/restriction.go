package incustest

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// ConfigureProject sets config keys of a project, such as restrictions and limits.
func (s *Server) ConfigureProject(name string, config map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(s.projects[name].Config, config)
}

// checkVolatile rejects changes to an instance's volatile.* keys if its project is restricted or has a limit. The caller holds the lock.
func (s *Server) checkVolatile(i *instance, config map[string]string) error {
	project := s.projects[i.Project].Config
	limited := slices.ContainsFunc(slices.Collect(maps.Keys(project)), func(key string) bool { return strings.HasPrefix(key, "limits.") })
	isUnrestricted := !limited && project["restricted"] != "true"
	if isUnrestricted || project["restricted."+i.Type+"s.lowlevel"] == "allow" {
		return nil
	}

	safeKeys := []string{"volatile.apply_template", "volatile.base_image", "volatile.last_state.power"}
	for key, value := range config {
		safe := strings.HasSuffix(key, ".hwaddr") || slices.Contains(safeKeys, key)
		if strings.HasPrefix(key, "volatile.") && !safe && i.Config[key] != value {
			return fail(http.StatusInternalServerError, fmt.Sprintf("Changing %q on %s %q in project %q is forbidden", key, i.Type, i.Name, i.Project))
		}
	}
	return nil
}

// checkSnapshots returns an error if the project doesn't allow snapshots. The caller holds the lock.
func (s *Server) checkSnapshots(project string) error {
	if config := s.projects[project].Config; config["restricted"] == "true" && config["restricted.snapshots"] != "allow" {
		return fail(http.StatusInternalServerError, fmt.Sprintf("Project %q doesn't allow for snapshot creation", project))
	}
	return nil
}

// getProjectState reports the project's usage and limits for instances and memory.
func (s *Server) getProjectState(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	project, ok := s.projects[r.PathValue("name")]
	if !ok {
		return nil, fail(http.StatusNotFound, "Project not found")
	}

	instances, memory := incus.ProjectResource{Limit: -1}, incus.ProjectResource{Limit: -1}
	if limit, err := strconv.ParseInt(project.Config["limits.instances"], 10, 64); err == nil {
		instances.Limit = limit
	}
	if limit, _ := bytesOf(project.Config["limits.memory"]); limit > 0 {
		memory.Limit = limit
	}

	for _, i := range s.instances {
		if i.Project == project.Name {
			config, _ := s.expand(i)
			used, _ := bytesOf(config["limits.memory"])
			instances.Usage, memory.Usage = instances.Usage+1, memory.Usage+used
		}
	}
	return object(incus.ProjectState{Resources: map[string]incus.ProjectResource{"instances": instances, "memory": memory}}), nil
}
