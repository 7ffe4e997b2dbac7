//go:build lab

package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// pairs is how often the provider and its floor are measured.
const pairs = 5

// gate is min_healthy_time. Floors wait as long.
const gate = time.Second

// rollout returns the argument of that name.
func rollout(more ...string) string {
	return fmt.Sprintf(`{ min_healthy_time = %q, settle_time = "0s", %s }`, gate, strings.Join(more, ", "))
}

// rig is a Terraform workspace and an API client for the same project.
type rig struct {
	*terraform.Workspace
	b        *testing.B
	lab      *lab.Lab // nil for the in-memory Incus
	client   *incus.Client
	provider string // the provider block
	built    string // the folder of the provider's program
}

// newRig returns a rig on a real Incus.
func newRig(b *testing.B) *rig { return newRigIn(b, lab.Attach(b)) }

func newRigIn(b *testing.B, l *lab.Lab) *rig {
	r := newRigOn(b, l.Socket(), l.Project(b))
	r.lab = l
	for _, image := range []string{"web/1.0.0", "web/1.1.0"} { // Incus unpacks an image for its first instance
		l.Image(b, image)
		r.must(r.launch("warm-up", image))
		r.url("warm-up")
		r.must(r.remove("warm-up"))
	}
	return r
}

func newRigOn(b *testing.B, socket, project string) *rig {
	r := &rig{b: b, provider: fmt.Sprintf(`terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

provider "homelabops" {
  address = "unix://%s"
  project = %q
}
`, socket, project)}
	var err error
	r.client, err = incus.New(incus.Config{Address: "unix://" + socket, Project: project})
	r.must(err)
	b.Cleanup(r.client.Close)

	built, err := buildProvider(b.Context())
	r.must(err)
	r.built = built.Dir
	r.Workspace = built.In(b.TempDir())
	r.Env = append(slices.Clone(r.Env), app.DescribeVariable+"=1") // for the plan's estimate of the downtime
	r.must(r.Write("provider.tf", r.provider))
	return r
}

// earlier is the commit whose provider is measured in place of the present one, if any.
var earlier = os.Getenv("RELEASE")

func buildProvider(ctx context.Context) (*terraform.Workspace, error) {
	if earlier != "" {
		return terraform.Earlier(ctx, "..", earlier)
	}
	return terraform.Shared(ctx, "..")
}

// without returns a rig for the same project, with a state of its own that has no App and a number of empty resources.
func (r *rig) without(empty int) *rig {
	other := *r
	other.Workspace = r.In(r.b.TempDir())
	r.must(other.Write("provider.tf", r.provider+fmt.Sprintf("resource \"terraform_data\" \"empty\" { count = %d }\n", empty)))
	other.configure("count", 0) // so that the CLI starts the provider
	other.run(other.Apply)
	return &other
}

func (r *rig) must(err error) {
	r.b.Helper()
	if err != nil {
		r.b.Fatal(err)
	}
}

// configure writes the configuration of an App. changes are pairs of an argument's name and its value.
func (r *rig) configure(changes ...any) {
	arguments := map[any]any{
		"count": 1, "name": `"bench${count.index}"`, "type": `"generic-stateless"`, "image": `"web/1.0.0"`, "replicas": 1,
		"health": "{ http = { port = 8080 } }", "rollout": rollout(),
	}
	for n := 0; n < len(changes); n += 2 {
		arguments[changes[n]] = changes[n+1]
	}
	var body strings.Builder
	for name, value := range arguments {
		fmt.Fprintf(&body, "  %v = %v\n", name, value)
	}
	r.must(r.Write("main.tf", "resource \"homelabops_app\" \"web\" {\n"+body.String()+"}\n"))
}

// run runs a Terraform command. It fails the benchmark if the command fails or a plan has changes.
func (r *rig) run(command func(context.Context, ...string) (terraform.Output, error)) terraform.Output {
	r.b.Helper()
	out, err := command(r.b.Context())
	if err != nil || out.Code != 0 {
		r.b.Fatalf("exit code %d: %v\n%s", out.Code, err, out.Text)
	}
	if os.Getenv("TF_LOG_PROVIDER") != "" {
		fmt.Println(out.Text)
	}
	return out
}

// usage returns the peak memory in MB and the CPU time of the provider's processes during do.
func (r *rig) usage(do func()) (megabytes float64, cpu time.Duration) {
	ctx, stop := context.WithCancel(r.b.Context())
	done, times := make(chan struct{}), map[string]time.Duration{}
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			processes, _ := filepath.Glob("/proc/[0-9]*")
			for _, process := range processes {
				if program, _ := os.Readlink(process + "/exe"); filepath.Dir(program) == r.built {
					ticks := field(process+"/stat", ")", 11) + field(process+"/stat", ")", 12) // utime and stime, see proc(5)
					times[process] = max(times[process], time.Duration(ticks)*10*time.Millisecond)
					megabytes = max(megabytes, float64(field(process+"/status", "VmHWM:", 0))*1024/1e6)
				}
			}
			time.Sleep(max(50, time.Duration(len(processes)/2)) * time.Millisecond) // in a large home, the search itself would slow down the apply
		}
	}()
	do()
	stop()
	<-done
	for _, one := range times {
		cpu += one
	}
	return megabytes, cpu
}

// field returns the nth number after a marker in a file; 0 if the file is gone.
func field(file, marker string, n int) int {
	text, _ := os.ReadFile(file)
	_, rest, _ := strings.Cut(string(text), marker)
	fields := strings.Fields(rest)
	if len(fields) <= n {
		return 0
	}
	number, _ := strconv.Atoi(fields[n])
	return number
}
