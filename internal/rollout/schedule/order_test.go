package schedule

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

func TestOrders(t *testing.T) {
	// Each call takes as many seconds as its App's name has letters.
	for _, c := range []struct {
		what  string
		order Order
		fails string
		ends  string
	}{
		{"InTurn ends at a failure", InTurn, "web", "postgres web"},
		{"Regardless goes on", Regardless, "web", "postgres web clock"},
		{"Backward begins with the last App", Backward, "", "clock web postgres"},
		{"Together waits for nothing", Together, "", "web clock postgres"},
		{"a start waits only for upstreams", AlongUpstreams, "", "clock postgres web"},
		{"a stop waits only for dependents", AgainstUpstreams, "", "web clock postgres"},
	} {
		synctest.Test(t, func(t *testing.T) {
			clock := retry.SystemClock{}
			apps := []*App{
				NewApp(Needs{Name: "postgres", Clock: clock}),
				NewApp(Needs{Name: "web", Upstreams: []string{"postgres"}, Clock: clock}),
				NewApp(Needs{Name: "clock", Clock: clock}),
			}
			ends := make(chan string, len(apps))
			began := time.Now()
			failed, err := c.order.Run(t.Context(), apps, func(_ context.Context, n int) error {
				time.Sleep(time.Duration(len(apps[n].Name)) * time.Second)
				ends <- apps[n].Name
				if apps[n].Name == c.fails {
					return errors.New("it has failed")
				}
				return nil
			})
			close(ends)
			var got []string
			for name := range ends {
				got = append(got, name)
			}
			if strings.Join(got, " ") != c.ends || (err != nil) != (c.fails != "") || (err != nil && apps[failed].Name != c.fails) {
				t.Errorf("%s: %s have ended; App %d: %v", c.what, got, failed, err)
			}
			if c.order == AgainstUpstreams && time.Since(began) != 11*time.Second {
				t.Errorf("%s: postgres has not waited for web", c.what)
			}
		})
	}
}
