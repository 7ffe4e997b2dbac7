package renderer

import (
	"strings"
	"testing"
)

func TestCheckAppAcceptsValidApp(t *testing.T) {
	a := App{AppSpec: AppSpec{
		Environment: map[string]string{"LOG_LEVEL": "info", "_x1": "a=b; c"},
		Files:       []File{{Path: "/etc/app.conf", Mode: 0o400, UID: 33}, {Path: "/etc/app.d/x"}},
		Limits:      map[string]string{"limits.cpu": "2", "limits.memory": "1GiB"},
		Config:      map[string]string{"security.nesting": "true", "user.note": "mine", "boot.autostart": "true"},
		Profiles:    []string{"default", "lan"},
		Health:      &Health{HTTP: &HTTPProbe{Port: 8080, Path: "/ready?full=1", Host: "web.example", Status: []int{200, 204}}},
	}}
	if problems := CheckApp(a); len(problems) > 0 {
		t.Error(problems)
	}
}

func TestCheckAppReportsProblems(t *testing.T) {
	env := func(name, value string) App {
		return App{AppSpec: AppSpec{Environment: map[string]string{name: value}}}
	}
	config := func(key string) App { return App{AppSpec: AppSpec{Config: map[string]string{key: "x"}}} }
	file := func(path string) App { return App{AppSpec: AppSpec{Files: []File{{Path: path}}}} }
	health := func(h Health) App { return App{AppSpec: AppSpec{Health: &h}} }
	cases := map[string]struct {
		app   App
		path  string
		words string
	}{
		"variable with a tab":         {env("A\tB", ""), "environment.A\tB", "is not a valid name"},
		"variable with a dot and =":   {env("a.b=", ""), "environment.a.b=", "is not a valid name"},
		"reserved variable":           {env("HOMELABOPS_APP", "x"), "environment.HOMELABOPS_APP", "are reserved for the provider"},
		"variable with a line break":  {env("A", "x\ny"), "environment.A", "line break"},
		"reserved key":                {config("user.homelab-ops.app"), `config["user.homelab-ops.app"]`, "are reserved for the provider"},
		"environment in config":       {config("environment.A"), `config["environment.A"]`, "environment = { A = … }"},
		"limit in config":             {config("limits.cpu"), `config["limits.cpu"]`, "limits = { … }"},
		"volatile key":                {config("volatile.eth0.hwaddr"), `config["volatile.eth0.hwaddr"]`, "Incus sets this key"},
		"key with a space":            {config("a b"), `config["a b"]`, "not a valid configuration key"},
		"other key in limits":         {App{AppSpec: AppSpec{Limits: map[string]string{"cpu": "1"}}}, `limits["cpu"]`, "limits.*"},
		"relative file":               {file("etc/x"), `files["etc/x"]`, "not absolute"},
		"path with ..":                {file("/etc/../x"), `files["/etc/../x"]`, "double slashes"},
		"folder":                      {file("/etc/"), `files["/etc/"]`, "trailing slashes"},
		"root":                        {file("/"), `files["/"]`, "use a path below /"},
		"NUL in a path":               {file("/etc/\x00"), `files["/etc/\x00"]`, "control character"},
		"file in /proc":               {file("/proc/x"), `files["/proc/x"]`, "which the kernel provides"},
		"file twice":                  {App{AppSpec: AppSpec{Files: []File{{Path: "/a"}, {Path: "/a"}}}}, `files["/a"]`, "more than once"},
		"file below a file":           {App{AppSpec: AppSpec{Files: []File{{Path: "/a"}, {Path: "/a/b"}}}}, `files["/a/b"]`, "which is also a file"},
		"mode":                        {App{AppSpec: AppSpec{Files: []File{{Path: "/a", Mode: 0o10000}}}}, `files["/a"]`, "mode"},
		"owner":                       {App{AppSpec: AppSpec{Files: []File{{Path: "/a", UID: -1}}}}, `files["/a"]`, "0 or more"},
		"profile twice":               {App{AppSpec: AppSpec{Profiles: []string{"a", "a"}}}, "profiles", "repeated name"},
		"no check":                    {health(Health{}), "health", "Set exactly one"},
		"two probes":                  {health(Health{TCP: &TCPProbe{80}, Exec: &ExecProbe{Command: []string{"true"}}}), "health", "2 are set"},
		"HTTP port":                   {health(Health{HTTP: &HTTPProbe{}}), "health.http.port", "0 is not a port"},
		"HTTP path":                   {health(Health{HTTP: &HTTPProbe{Port: 80, Path: "ready"}}), "health.http.path", "begin with a slash"},
		"HTTP path with a line break": {health(Health{HTTP: &HTTPProbe{Port: 80, Path: "/\r\nX: y"}}), "health.http.path", "control characters"},
		"HTTP host":                   {health(Health{HTTP: &HTTPProbe{Port: 80, Host: "a b"}}), "health.http.host", "not a host name"},
		"HTTP status":                 {health(Health{HTTP: &HTTPProbe{Port: 80, Status: []int{20}}}), "health.http.status", "20 is not an HTTP status"},
		"TCP port":                    {health(Health{TCP: &TCPProbe{70000}}), "health.tcp.port", "70000 is not a port"},
		"empty command":               {health(Health{Exec: &ExecProbe{}}), "health.exec.command", "is empty"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			problems := CheckApp(c.app)
			if len(problems) != 1 || problems[0].Path != c.path || !strings.Contains(problems[0].Detail, c.words) {
				t.Errorf("problems: %v; want one at %s with %q", problems, c.path, c.words)
			}
		})
	}
}
