package provider_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// scaled has a configuration for each dimension that can grow, and its usual size.
var scaled = map[string]struct {
	usual  int
	config func(n int) Values
}{
	"variables": {100, func(n int) Values {
		return Values{"environment": entries(n, "V%d", func(int) any { return "value" })}
	}},
	"files": {10, func(n int) Values {
		return Values{"files": entries(n, "/etc/web/%d", func(int) any { return Values{"content": "text"} })}
	}},
	"file size": {100 << 10, func(n int) Values {
		return Values{"files": Values{"/etc/web/big": Values{"content": strings.Repeat("x", n)}}}
	}},
	"replicas": {3, func(n int) Values { return Values{"replicas": n} }},
	"overrides": {3, func(n int) Values {
		return Values{"replicas": n, "overrides": entries(n, "%d", func(i int) any { return Values{"environment": Values{"ID": fmt.Sprint(i)}} })}
	}},
}

func entries(n int, key string, value func(int) any) Values {
	all := Values{}
	for i := range n {
		all[fmt.Sprintf(key, i)] = value(i)
	}
	return all
}

// allocated returns the bytes that are allocated to create, refresh, update and destroy an App. No other test may run at the same time.
func allocated(t *testing.T, changes Values) uint64 {
	t.Helper()
	w := NewWorld(t)
	r := w.App()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, image := range []string{"web/1.0.0", "web/1.1.0"} {
		config := Web(changes, Values{"image": image})
		c := r.PlanOnce(config)
		w.MustNot("plan", c.Diagnostics)
		w.MustNot("apply", r.CarryOut(c))
		w.MustNot("refresh", r.Refresh())
	}
	w.MustNot("destroy", r.Destroy())
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestMemoryGrowsInProportionToTheApp(t *testing.T) {
	for name, one := range scaled {
		t.Run(name, func(t *testing.T) {
			usual, tenfold := allocated(t, one.config(one.usual)), allocated(t, one.config(10*one.usual))
			t.Logf("%d: %d MB; %d: %d MB", one.usual, usual>>20, 10*one.usual, tenfold>>20)
			if tenfold > 13*usual {
				t.Errorf("ten times the size allocates %d times as much", tenfold/usual)
			}
		})
	}
}
