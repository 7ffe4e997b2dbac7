package instance

import (
	"context"
	"errors"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// failedMount simulates a container that LXC could not start because a mount failed.
type failedMount struct {
	Incus
	log []string
}

func (s failedMount) GetInstanceStartErrors(context.Context, string) ([]string, error) {
	return s.log, nil
}

func (failedMount) GetInstance(context.Context, string) (*incus.Instance, string, error) {
	return nil, "", incus.ErrNotFound
}

func TestFailedStartQuotesTheFirstErrorsOfLXC(t *testing.T) {
	const mount, spawn = "Failed to mount /var/run/app", "Failed to spawn container"
	for _, c := range []struct {
		log  []string
		want string
	}{
		{[]string{mount, "Failed to setup mount entries", spawn}, "stopped.\nLXC reports: " + mount + ". Failed to setup mount entries"},
		{[]string{mount}, "stopped"},
	} {
		client := &Client{Incus: failedMount{log: c.log}}
		if got := client.ExplainExit(t.Context(), "web", errors.New("stopped")); got.Error() != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
