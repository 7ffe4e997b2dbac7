package provider

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6/tf6server"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/said"
)

// address is the provider's registry address.
const address = "registry.terraform.io/homelabops/homelabops"

// exitDelay is how long the provider keeps running if it is told to exit during a change, for example after a second Ctrl-C. The CLI
// waits for its providers, so it gains time to save state. Without the delay, the CLI may leave an empty state file. go-plugin kills
// the provider after 2 s.
const exitDelay = 1500 * time.Millisecond

// Server is a server for Terraform's plugin protocol. The library keeps the calls for actions in a separate interface, so the wrappers around
// a ProviderServer don't pass them on.
type Server struct {
	tfprotov6.ProviderServer
	tfprotov6.ActionServer
}

// NewServer returns the provider as a Server.
func NewServer(options Options) (Server, error) {
	served, err := New(options)
	if err != nil {
		return Server{}, err
	}
	framework := providerserver.NewProtocol6(served)()
	masked := secretMasker{sizeLimits{unknownObjects{absoluteLinks{mockable{withSpellingCheck(framework, options.Configuration)}}}}}
	return Server{numbersAsText{distinctWarnings{masked, options.said}}, framework.(tfprotov6.ActionServer)}, nil
}

// Serve serves the provider to the CLI that started this process, or to a debugger. Interrupted changes can continue or roll back during
// exitDelay.
func Serve(options Options, debugger bool) error {
	disableFrameworkLog()
	if !debugger { // one process then serves many commands
		options.said = said.ToParent()
	}
	served, err := NewServer(options)
	if err != nil {
		return fmt.Errorf("could not serve the provider: %w", err)
	}
	server := &delayedExit{Server: served}
	tuneGC(&server.applies)
	if !debugger {
		outliveCLI(&server.running)
	}
	how := []tf6server.ServeOpt{tf6server.WithoutLogLocation()}
	if debugger {
		how = append(how, tf6server.WithManagedDebug())
	}
	if err := tf6server.Serve(address, func() tfprotov6.ProviderServer { return server }, how...); err != nil {
		return fmt.Errorf("could not serve the provider: %w", err)
	}
	time.Sleep(server.delay())
	return nil
}

// disableFrameworkLog turns off the log of the plugin framework unless the CLI writes a debug log. The framework (1.19) sends several lines per
// attribute even if the CLI discards them, which takes a third of the CPU time of a plan. It also repeats all warnings and errors.
func disableFrameworkLog() {
	const framework = "TF_LOG_SDK"
	level := strings.ToUpper(cmp.Or(os.Getenv("TF_LOG_PROVIDER"), os.Getenv("TF_LOG"), "OFF"))
	if os.Getenv(framework) == "" && slices.Contains([]string{"OFF", "ERROR", "WARN", "INFO"}, level) {
		_ = os.Setenv(framework, "off")
	}
}

// delayedExit wraps a provider to count the changes that are running or were cancelled. A nonzero count at exit means that the CLI may
// not have saved its state yet.
type delayedExit struct {
	Server
	changes atomic.Int64
	running atomic.Int64
	applies atomic.Bool  // a change has begun
	actions sync.RWMutex // each running action holds a read lock
}

// ApplyResourceChange implements tfprotov6.ProviderServer.
func (l *delayedExit) ApplyResourceChange(ctx context.Context, request *tfprotov6.ApplyResourceChangeRequest) (*tfprotov6.ApplyResourceChangeResponse, error) {
	l.changes.Add(1)
	l.running.Add(1)
	defer l.running.Add(-1)
	l.applies.Store(true)
	response, err := l.ProviderServer.ApplyResourceChange(ctx, request)
	if ctx.Err() == nil {
		l.changes.Add(-1)
	}
	return response, err
}

// InvokeAction implements tfprotov6.ActionServer. An action runs while its events are read. It counts as running, so that a restart still starts
// its instance again if the CLI dies.
func (l *delayedExit) InvokeAction(ctx context.Context, request *tfprotov6.InvokeActionRequest) (*tfprotov6.InvokeActionServerStream, error) {
	stream, err := l.Server.InvokeAction(ctx, request)
	if err != nil {
		return stream, err
	}

	events := stream.Events
	stream.Events = func(yield func(tfprotov6.InvokeActionEvent) bool) {
		l.running.Add(1)
		defer l.running.Add(-1)
		l.actions.RLock()
		defer l.actions.RUnlock()

		isHeard := true
		for event := range events {
			isHeard = isHeard && yield(event)
		}
	}
	return stream, nil
}

// StopProvider implements tfprotov6.ProviderServer. It cancels all work, and waits until the actions have reported how they ended. Once it returns,
// terraform-plugin-go 0.31 drops their events, and Terraform 1.15 takes an action without a final event for a success.
func (l *delayedExit) StopProvider(ctx context.Context, request *tfprotov6.StopProviderRequest) (*tfprotov6.StopProviderResponse, error) {
	response, err := l.ProviderServer.StopProvider(ctx, request)
	l.actions.Lock()
	defer l.actions.Unlock()
	return response, err
}

// delay returns how long to keep running after the CLI has closed the connection.
func (l *delayedExit) delay() time.Duration {
	if l.changes.Load() == 0 {
		return 0
	}
	return exitDelay
}
