//go:build lab

package acceptance_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

func composeFolder() string { return cmp.Or(os.Getenv("COMPOSE_DIR"), "../../../examples/stacks") }

// copyProject copies a folder of composeFolder into the CLI's, and reads it. An empty file stands in for each missing one.
func (s *stage) copyProject(run *cli, name string) *compose.Project {
	s.t.Helper()
	if err := os.CopyFS(filepath.Join(run.w.Dir, name), os.DirFS(filepath.Join(composeFolder(), name))); err != nil {
		s.t.Fatal(err)
	}
	for {
		p, err := compose.Load(s.t.Context(), compose.Input{Name: name, Root: run.w.Dir, Files: []string{name + "/compose.yaml"}})
		if err == nil {
			return p
		}
		missing := regexp.MustCompile(`the file (\S+) does not exist`).FindStringSubmatch(err.Error())
		if missing == nil {
			s.t.Fatal(err)
		}
		run.file(missing[1], "")
	}
}

// standIn returns the keys that replace a service's software. A service with a command and without ports or a check never listens, and one
// that is named like a job ends.
func standIn(s compose.Service, fails bool, port *int) (keys map[string]any, folders []string) {
	ports, ends := strings.Trim(fmt.Sprint(app.PublishedTargets(s.App.Ports)), "[]"), ""
	keys = map[string]any{"image": "example/service:${STANDIN}"}
	var published []string
	for _, p := range s.App.Ports {
		p.Listen, *port = *port, *port+p.Count // other tests publish the usual ports
		published = append(published, p.String())
		keys["ports"] = published
	}
	if ports == "" && (s.App.Health != nil || !s.App.Container.ChangesCommand()) {
		ports = "8080"
	}
	if s.Ends == app.MustEnd || (s.Ends == app.MayEnd && strings.HasSuffix(s.Name, "init")) {
		ends = "0"
	}
	if len(s.App.Container.Command) > 0 {
		keys["entrypoint"] = []string{"/usr/local/bin/service"}
	}
	if s.App.Health != nil {
		keys["healthcheck"] = map[string]any{"test": "wget -qO- http://127.0.0.1:" + strings.Fields(ports)[0] + "/release"}
	}
	for _, v := range s.App.Volumes {
		if !v.ReadOnly {
			folders = append(folders, v.Path)
		}
	}
	environment := map[string]string{"STANDIN_PORTS": ports, "STANDIN_ENDS": ends, "STANDIN_DATA": strings.Join(folders, " ")}
	keys["environment"] = environment
	if fails {
		environment["STANDIN_FAILS"] = "1"
	}
	if ends != "" {
		folders = nil
	}
	return keys, folders
}

// TestOfficialComposeFolder applies the projects in composeFolder with stand-ins for their images.
func TestOfficialComposeFolder(t *testing.T) {
	all, _ := filepath.Glob(filepath.Join(composeFolder(), "*", "compose.yaml"))
	if len(all) == 0 {
		t.Fatalf("%s has no projects. tools/incus7 sees only folders in the repository", composeFolder())
	}
	if os.Getenv("COMPOSE_DIR") == "" {
		all = sample.Of(t, 1, all)
	}
	lab := newStage(t).Lab
	for n, file := range all {
		name := filepath.Base(filepath.Dir(file))
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			newStageOn(t, lab).runStandIns(name, 20000+100*n)
		})
	}
}

func (s *stage) runStandIns(name string, port int) {
	run := s.cli()
	p := s.copyProject(run, name)
	services, folders := map[string]any{}, map[string][]string{}
	for n, service := range p.Services {
		services[service.Name], folders[service.App.Name] = standIn(service, n == len(p.Services)-1, &port)
	}
	text, _ := json.Marshal(map[string]any{"services": services})
	run.file(name+"/stand-ins.yaml", strings.ReplaceAll(string(text), `"ports":`, `"ports": !override `))
	config := func(release int) string {
		return s.provider() + strings.Replace(stack(name, fmt.Sprintf("variables = { STANDIN = %d }", release)),
			`.yaml"]`, `.yaml", "`+name+`/stand-ins.yaml"]`, 1)
	}
	run.apply(config(1))
	run.settled()
	client, rows := p.Services[len(p.Services)-1].App.Name, 0
	for _, service := range p.Services {
		for _, folder := range folders[service.App.Name] {
			s.prints(service.App.Name, fmt.Sprintf("echo row | tee %[1]s/rows; chmod 666 %[1]s/rows", folder), "row")
			rows++
		}
		for _, alias := range service.Aliases {
			if service.Ends == "" && alias != client { // Incus gives an instance's own name a loopback address
				s.prints(client, "ping -c 1 "+alias+" | sed -n '1s/.*(\\(.*\\)).*/\\1/p'", s.addressOf(service.App.Name))
			}
		}
	}
	run.apply(config(2))
	run.rollsBack(config(3), failedMigration)
	for instance, all := range folders {
		for _, folder := range all {
			s.prints(instance, "cat "+folder+"/rows; echo $RELEASE", "row\n2")
		}
	}
	run.write(config(2))
	run.settled()
	run.destroy()
	s.t.Logf("%d services; the rows in %d mounts were checked after the rollback", len(p.Services), rows)
}
