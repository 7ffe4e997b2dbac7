//go:build lab

package labtest_test

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/etcd"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/galera"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/k8s"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// work is an apply or a destroy of an App.
type work struct {
	Desired plan.Request
	Destroy bool
	Pauses  bool // the process prints each log line, and continues when it reads a byte from file descriptor 3
	Skips   skippedConversions
}

func (w work) do(ctx context.Context, e *rollout.Engine) (rollout.Result, error) {
	if w.Destroy {
		return e.Destroy(ctx, w.Desired.App.Name, inventory.App{})
	}
	return e.Apply(ctx, w.Desired)
}

// processInput is what the test binary reads from its standard input when a test starts it as the process to kill.
type processInput struct {
	Socket, Project string
	Work            work
}

// processVariable is an environment variable. If it is set, the test binary does the work from its standard input instead of
// running tests.
const processVariable = "HOMELABOPS_TEST_IS_KILLED"

func init() {
	gob.Register(map[string]any{}) // for parameters of App types
	gob.Register([]any{})
	if os.Getenv(processVariable) == "" {
		return
	}
	if err := runInput(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func runInput() error {
	var o processInput
	if err := gob.NewDecoder(os.Stdin).Decode(&o); err != nil {
		return err
	}
	client, err := incus.New(incus.Config{Address: "unix://" + o.Socket, Project: o.Project})
	if err != nil {
		return err
	}
	e, err := leasedEngine(client)
	if err != nil {
		return err
	}
	if o.Work.Skips.Rehearsal {
		if e.Types, err = renderer.NewRegistry(etcd.Renderer{}, quickPostgres{skips: o.Work.Skips}); err != nil {
			return err
		}
	}
	if o.Work.Pauses {
		resume := os.NewFile(3, "resume")
		e.Log = func(_ context.Context, message string, _ map[string]any) {
			fmt.Println(strings.ReplaceAll(message, "\n", " "))
			_, _ = resume.Read(make([]byte, 1))
		}
	}
	_, err = o.Work.do(context.Background(), e)
	return err
}

// process returns a command that runs the work in another process. stderr receives its error output.
func process(t *testing.T, socket, project string, w work) (cmd *exec.Cmd, stderr *bytes.Buffer) {
	t.Helper()
	var in bytes.Buffer
	if err := gob.NewEncoder(&in).Encode(processInput{socket, project, w}); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	stderr = &bytes.Buffer{}
	cmd = exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), processVariable+"=1")
	cmd.Stdin, cmd.Stderr = &in, stderr
	return cmd, stderr
}

// leaseTime is the time after which the lock of a killed process expires.
const leaseTime = 4 * time.Second

// leasedEngine returns an engine with locks, like the provider's. The locks are stored in the App's own project and expire soon.
func leasedEngine(client *incus.Client) (*rollout.Engine, error) {
	types, err := renderer.NewRegistry(generic.Stateless{}, machine.Renderer{}, etcd.Renderer{}, galera.Renderer{}, postgres.Renderer{}, k8s.Worker{}, k8s.ControlPlane{})
	if err != nil {
		return nil, err
	}
	leases := &lease.Leases{
		Profiles:      lease.ProfilesOf(client),
		CreateProject: client.CreateProject, Project: client.Project(),
		Duration: leaseTime, Wait: time.Minute, Holder: fmt.Sprintf("process %d", os.Getpid()),
	}
	return &rollout.Engine{
		Incus: client, Types: types, Look: &probe.Prober{Server: client}, Clock: retry.SystemClock{}, Locks: &rollout.Locks{}, Leases: leases,
	}, nil
}
