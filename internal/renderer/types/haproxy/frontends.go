package haproxy

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var frontendParams = []renderer.Param{
	{Name: "name", Kind: renderer.String, Required: true, Check: checkName, Description: "Name of the frontend in HAProxy's statistics and logs. The backend is named `<name>.servers`."},
	{Name: "port", Kind: renderer.Port, Required: true, Description: "Port to listen on."},
	{Name: "mode", Kind: renderer.String, Default: "http", Check: oneOf("http", "tcp"), Description: "Protocol: `http` or `tcp`."},
	{Name: "upstream", Kind: renderer.String, Required: true, Description: "Key in the App's `upstreams`. HAProxy forwards connections to the replicas of that upstream."},
	{Name: "upstream_port", Kind: renderer.Port, Description: "Port on the upstream's replicas. Defaults to `port`."},
	{Name: "balance", Kind: renderer.String, Default: "roundrobin", Check: oneOf("roundrobin", "leastconn", "source"), Description: "Load balancing algorithm: `roundrobin`, `leastconn` or `source` (by client address)."},
	{Name: "weights", Kind: renderer.Texts, Check: checkWeights, Description: "Weights of the upstream's replicas, from 0 to 256, keyed by ordinal or node name. Each defaults to 1."},
	{Name: "sticky", Kind: renderer.Bool, Default: false, Description: "Sends each client to the same replica every time. Mode `http` uses a cookie, which stays valid through updates of the replica. Mode `tcp` remembers the client's address for one hour after its last new connection, or until HAProxy reloads."},
	{Name: "timeout", Kind: renderer.Duration, Check: between(time.Millisecond), Description: "Idle timeout for connections. Defaults to `1m` in mode `http` and `1h` in mode `tcp`."},
	{Name: "check", Kind: renderer.Object, Default: map[string]any{}, Fields: checkFields, Description: "Health check for the upstream's replicas. Defaults to a TCP connection."},
}

var checkFields = []renderer.Param{
	{Name: "type", Kind: renderer.String, Default: "tcp", Check: oneOf("tcp", "http", "patroni", "galera"), Description: "`tcp` opens a connection, `http` requests `path`, and `patroni` asks Patroni whether the replica currently has the given `role`. `galera` asks a member of a `galera` App whether it is synced."},
	{Name: "path", Kind: renderer.String, Default: "/", Check: checkURLPath, Description: "URL path to request if `type` is `http`. A status from 200 to 399 is healthy."},
	{Name: "role", Kind: renderer.String, Default: "primary", Check: oneOf("primary", "replica"), Description: "Servers that get the traffic if `type` is `patroni`: `primary` (reads and writes) or `replica` (standbys, read only)."},
	{Name: "port", Kind: renderer.Port, Description: "Port to check. Defaults to `8008` for `patroni`, `4569` for `galera`, otherwise `upstream_port`."},
	{Name: "interval", Kind: renderer.Duration, Default: "500ms", Check: between(50 * time.Millisecond), Description: "Interval between health checks."},
	{Name: "timeout", Kind: renderer.Duration, Default: "2s", Check: between(50 * time.Millisecond), Description: "Timeout for the response. The connection itself must succeed within `interval`."},
	{Name: "fall", Kind: renderer.Int, Default: 2, Check: checkCount, Description: "Consecutive failures after which a replica gets no more connections. A `patroni` check for the role `primary` always uses `1`."},
	{Name: "rise", Kind: renderer.Int, Default: 1, Check: checkCount, Description: "Consecutive successes after which a replica gets connections again."},
}

var frontendName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,62}$`)

func checkName(v any) error {
	switch name := v.(string); {
	case !frontendName.MatchString(name):
		return errors.New("must begin with a letter and contain only letters, digits, dashes and underscores")
	case name == statsFrontend:
		return fmt.Errorf("can't be %q: the provider uses that name for the statistics page", name)
	}
	return nil
}

var urlPath = regexp.MustCompile(`^/[A-Za-z0-9/._~%?=&+,:@-]*$`)

func checkURLPath(v any) error {
	if !urlPath.MatchString(v.(string)) {
		return errors.New(`must be a path such as "/ready?full=1", without spaces or quotes`)
	}
	return nil
}

func oneOf(words ...string) func(any) error {
	return func(v any) error {
		for _, word := range words {
			if v.(string) == word {
				return nil
			}
		}
		return fmt.Errorf("must be one of %q", words)
	}
}

func checkWeights(v any) error {
	for replica, text := range v.(map[string]any) {
		if n, err := strconv.Atoi(text.(string)); err != nil || n < 0 || n > 256 {
			return fmt.Errorf("has the weight %[2]q for replica %[1]q: use a whole number from 0 to 256", replica, text)
		}
	}
	return nil
}

func checkCount(v any) error {
	if n := v.(int64); n < 1 || n > 100 {
		return errors.New("must be from 1 to 100")
	}
	return nil
}

// longest is the maximum duration that haproxy accepts.
const longest = math.MaxInt32 * time.Millisecond

func between(least time.Duration) func(any) error {
	return func(v any) error {
		if d := (renderer.Params{"d": v}).Duration("d"); d < least || d > longest {
			return fmt.Errorf("must be from %s to 596h", least)
		}
		return nil
	}
}

// checkAsked returns an error if a frontend has settings that its check.type doesn't support. For example, a TCP check
// would ignore check.role, and traffic meant for the standbys could reach the primary.
func checkAsked(f renderer.Params) error {
	name, check := f.String("name"), f.Object("check")
	kind := check.String("type")
	switch {
	case kind != "patroni" && check.String("role") != "primary":
		return fmt.Errorf("frontend %q sets check.role, which a check of type %q ignores: set check.type to \"patroni\"", name, kind)
	case kind != "http" && check.String("path") != "/":
		return fmt.Errorf("frontend %q sets check.path, which a check of type %q ignores: remove check.path, or set check.type to \"http\"", name, kind)
	case kind == "galera" && f.String("mode") != "tcp":
		return fmt.Errorf("frontend %q connects to MariaDB, which does not use HTTP: set mode to \"tcp\"", name)
	case kind == "patroni" && f.String("mode") != "tcp":
		return fmt.Errorf("frontend %q connects to PostgreSQL, which does not use HTTP: set mode to \"tcp\"", name)
	}
	return nil
}
