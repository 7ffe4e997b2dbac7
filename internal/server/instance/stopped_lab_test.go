//go:build lab

package instance_test

import (
	"context"
	"errors"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

func TestLabStartDuringTheSnapshotsIsNoticed(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	project := l.Project(t)
	client, err := incus.New(incus.Config{Address: "unix://" + l.Socket(), Project: project})
	if err == nil {
		_, err = l.Incus(t.Context(), "create", "--project", project, l.Image(t, "web/1.0.0"), "db")
	}
	if err != nil {
		t.Fatal(err)
	}
	c := &instance.Client{Incus: client, Clock: retry.SystemClock{}, Log: func(context.Context, string, map[string]any) {}}
	taken, discarded := 0, 0
	err = c.WhileStopped(t.Context(), []string{"db"}, func(instance.StartTimes) error {
		switch taken++; taken {
		case 1:
			return c.Start(t.Context(), "db")
		case 2: // it has crashed again before the check
			return errors.Join(c.Start(t.Context(), "db"), c.Kill(t.Context(), "db"))
		}
		return nil
	}, func() error { discarded++; return nil })
	if err != nil || taken != 3 || discarded != 2 {
		t.Errorf("%d snapshots, %d discarded: %v", taken, discarded, err)
	}
}
