package provider_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// scaled has a configuration for each dimension that can grow, and its usual size.
var scaled = map[string]struct {
	usual  int
	config func(n int) values
}{
	"variables": {100, func(n int) values {
		return values{"environment": entries(n, "V%d", func(int) any { return "value" })}
	}},
	"files": {10, func(n int) values {
		return values{"files": entries(n, "/etc/web/%d", func(int) any { return values{"content": "text"} })}
	}},
	"file size": {100 << 10, func(n int) values {
		return values{"files": values{"/etc/web/big": values{"content": strings.Repeat("x", n)}}}
	}},
	"replicas": {3, func(n int) values { return values{"replicas": n} }},
	"overrides": {3, func(n int) values {
		return values{"replicas": n, "overrides": entries(n, "%d", func(i int) any { return values{"environment": values{"ID": fmt.Sprint(i)}} })}
	}},
}

func entries(n int, key string, value func(int) any) values {
	all := values{}
	for i := range n {
		all[fmt.Sprintf(key, i)] = value(i)
	}
	return all
}

// allocated returns the bytes that are allocated to create, refresh, update and destroy an App. No other test may run at the same time.
func allocated(t *testing.T, changes values) uint64 {
	t.Helper()
	w := newWorld(t)
	r := w.app()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, image := range []string{"web/1.0.0", "web/1.1.0"} {
		config := web(changes, values{"image": image})
		c := r.planOnce(config)
		w.mustNot("plan", c.diagnostics)
		w.mustNot("apply", r.carryOut(c))
		w.mustNot("refresh", r.refresh())
	}
	w.mustNot("destroy", r.destroy())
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
