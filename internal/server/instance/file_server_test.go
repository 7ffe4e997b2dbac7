package instance

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

var errConnected = errors.New("the file server has answered")

// restartingFileServer only responds once it has received no request for 15 s.
type restartingFileServer struct {
	Incus
	asked time.Time
}

func (s *restartingFileServer) OpenInstanceFiles(context.Context, string) (*incus.InstanceFiles, error) {
	quiet := time.Since(s.asked)
	s.asked = time.Now()
	if quiet < 15*time.Second {
		return nil, incus.ErrBusy
	}
	return nil, errConnected
}

func TestSearchForLinksWaitsForTheFileServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Client{Incus: &restartingFileServer{asked: time.Now()}, Clock: retry.SystemClock{}}
		if err := c.FollowLinks(t.Context(), "web", map[string]Disk{"data": {Path: "/data"}}); !errors.Is(err, errConnected) {
			t.Errorf("got %v", err)
		}
	})
}
