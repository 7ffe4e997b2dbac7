package provider

import (
	"context"
	"os"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// applying is a provider whose change runs until the test ends it.
type applying struct {
	tfprotov6.ProviderServer
	begun, end chan struct{}
}

func (a applying) ApplyResourceChange(context.Context, *tfprotov6.ApplyResourceChangeRequest) (*tfprotov6.ApplyResourceChangeResponse, error) {
	close(a.begun)
	<-a.end
	return &tfprotov6.ApplyResourceChangeResponse{}, nil
}

// TestProviderWaitsForTheCLIAfterAnInterruptedChange checks how long the provider keeps running if the CLI exits before, during or after
// a change, or after a cancelled one.
func TestProviderWaitsForTheCLIAfterAnInterruptedChange(t *testing.T) {
	t.Parallel()
	for _, cancelled := range []bool{false, true} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		inner := applying{begun: make(chan struct{}), end: make(chan struct{})}
		l := &delayedExit{Server: Server{ProviderServer: inner}}
		if got := l.delay(); got != 0 {
			t.Errorf("without a change: the delay is %s, want 0, because each command of the CLI waits for it", got)
		}
		answered := make(chan error)
		go func() {
			_, err := l.ApplyResourceChange(ctx, &tfprotov6.ApplyResourceChangeRequest{})
			answered <- err
		}()
		<-inner.begun
		if got := l.delay(); got != exitDelay {
			t.Errorf("during a change: the delay is %s, want %s", got, exitDelay)
		}
		if cancelled {
			cancel()
		}
		close(inner.end)
		if err := <-answered; err != nil {
			t.Error(err)
		}
		if got, want := l.delay() == exitDelay, cancelled; got != want {
			t.Errorf("after a change (cancelled: %t): delayed: %t, want %t", cancelled, got, want)
		}
	}
}

func TestTheFrameworkLogsOnlyIfTheCLIWritesALog(t *testing.T) {
	for _, name := range []string{"TF_LOG", "TF_LOG_PROVIDER", "TF_LOG_SDK"} {
		t.Setenv(name, "")
	}
	disableFrameworkLog()
	if got := os.Getenv("TF_LOG_SDK"); got != "off" {
		t.Errorf("without a log the framework's level is %q", got)
	}
	t.Setenv("TF_LOG_SDK", "")
	t.Setenv("TF_LOG", "debug")
	disableFrameworkLog()
	if got := os.Getenv("TF_LOG_SDK"); got != "" {
		t.Errorf("with a log the framework's level is %q", got)
	}
}
