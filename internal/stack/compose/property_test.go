package compose

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var lxcLine = regexp.MustCompile(`^lxc\.(uts\.name|log\.level) = [\w.:-]+$`)

// checkInvariants checks the properties that rollouts and the network rely on. They must hold for every project that loads.
func checkInvariants(t *testing.T, p *Project) {
	t.Helper()
	started, names := map[string]bool{}, map[string]bool{}
	for _, s := range p.Services {
		a, _ := s.WithImage(Image{Volumes: []string{"/var/cache"}})
		if err := app.CheckName(a.Name); err != nil || started[a.Name] {
			t.Errorf("App %q is invalid or repeated: %v", a.Name, err)
		}
		if slices.ContainsFunc(a.Named(), func(name string) bool { return !started[name] }) {
			t.Errorf("%s starts before one of %v", a.Name, a.Named())
		}
		started[a.Name] = true
		for _, name := range s.Aliases {
			if names[name] || !hostName.MatchString(name) {
				t.Errorf("the name %q is invalid or repeated", name)
			}
			names[name] = true
		}
		for line := range strings.Lines(a.Config[renderer.RawLXCKey]) {
			if !lxcLine.MatchString(strings.TrimSuffix(line, "\n")) {
				t.Errorf("raw.lxc has %q", line)
			}
		}
		devices := map[string]bool{"root": true, "eth0": true}
		for _, v := range a.Volumes {
			if devices[v.Name] || a.Devices[v.Name] != nil || (v.Common != nil && len(v.Common.Name()) > 64) {
				t.Errorf("volume %q of %s has a taken or long name", v.Name, a.Name)
			}
			devices[v.Name] = true
		}
	}
}

func TestRandomProjectsKeepTheirTextOrderAndSharing(t *testing.T) {
	texts := []string{"", "a b", `"'`, "$HOME", "a\nb", "#x", "é", `\`, "`id`", "1.10", "yes", "*a", "{{b}}"}
	volumes := []string{"root", "data", "a_very_long_name_of_a_volume_that_goes_on_1", "a_very_long_name_of_a_volume_that_goes_on_2"}
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		type service struct {
			Image       string   `json:"image"`
			Command     []string `json:"command"`
			Environment files    `json:"environment"`
			DependsOn   []string `json:"depends_on,omitempty"`
			Volumes     []string `json:"volumes,omitempty"`
		}
		services, order := map[string]service{}, random.Perm(1+random.IntN(6))
		for at, n := range order {
			text := texts[random.IntN(len(texts))]
			s := service{Image: []string{"redis", "a/b:1"}[random.IntN(2)], Command: []string{text}, Environment: files{"A": text}}
			if at > 0 && random.IntN(2) == 0 {
				s.DependsOn = []string{fmt.Sprint("S_", order[random.IntN(at)])}
			}
			for m := range random.IntN(4) {
				s.Volumes = append(s.Volumes, fmt.Sprintf("%s:/%d", volumes[random.IntN(len(volumes))], m))
			}
			services[fmt.Sprint("S_", n)] = s
		}
		declared := map[string]any{}
		for _, name := range volumes {
			declared[name] = nil
		}
		text, _ := json.Marshal(map[string]any{"services": services, "volumes": declared})
		in := input(t, files{"compose.yaml": strings.ReplaceAll(string(text), "$", "$$")})
		p := load(t, in)
		checkInvariants(t, p)
		equal(t, "second digest", load(t, in).Digest, p.Digest)
		equal(t, "services", len(p.Services), len(services))
		sources, managed := files{}, files{}
		for _, s := range p.Services {
			written := services[s.Name]
			equal(t, "command", s.App.Container.Args, written.Command)
			equal(t, "environment", s.App.Environment, written.Environment)
			for _, other := range written.DependsOn {
				equal(t, "depends_on", slices.Contains(s.App.Named(), AppName("shop", other)), true)
			}
			for n, mount := range written.Volumes {
				source, _, _ := strings.Cut(mount, ":")
				name := s.App.Volumes[n].Common.Name()
				if (sources[name] != "" && sources[name] != source) || (managed[source] != "" && managed[source] != name) {
					t.Errorf("seed %d: volume %s is split, or merged with another", seed, source)
				}
				sources[name], managed[source] = source, name
			}
		}
	}
}

func FuzzLoad(f *testing.F) {
	f.Add(shop, "TAG=1")
	f.Add(web("hostname: $A", "ulimits: {nofile: 1}", "devices: [/dev/dri]", "tmpfs: /a:size=1m", "deploy: {replicas: 2}")["compose.yaml"], "export A='b.c'")
	f.Add("x-a: &a {image: a}\nservices: {a: {<<: *a, links: ['b:c'], volumes_from: [b]}, b: *a}\n", "")
	f.Fuzz(func(t *testing.T, compose, env string) {
		all := shopFiles()
		all["compose.yaml"], all[".env"] = compose, env
		p, err := Load(t.Context(), input(t, all))
		if err == nil {
			checkInvariants(t, p)
		} else if !errors.As(err, new(*Error)) {
			t.Errorf("the error has no place: %v", err)
		}
	})
}

func TestTheReferenceHasEachKeyWithItsTreatment(t *testing.T) {
	var spec struct {
		Defs map[string]struct{ Properties map[string]any } `json:"$defs"`
	}
	page, err := os.ReadFile("../../../templates/guides/compose-keys.md")
	if err = errors.Join(err, json.Unmarshal([]byte(schema.Schema), &spec)); err != nil {
		t.Fatal(err)
	}
	documented := files{}
	for _, row := range regexp.MustCompile(`(?m)^\| ([^|]+) \| (?:partly )?(honoured|ignored|refused) \|`).FindAllStringSubmatch(string(page), -1) {
		for key := range strings.SplitSeq(row[1], ", ") {
			documented[strings.Trim(key, "`")] = row[2]
		}
	}
	want := files{}
	for _, part := range []string{"service", "container_spec", "workload_spec"} {
		for key := range spec.Defs[part].Properties {
			want[key] = string(TreatmentOf(key))
		}
	}
	equal(t, "keys", documented, want)
}
