package connect

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestRemoteIsReadAsByTheCLI(t *testing.T) {
	const far = "remotes: {far: {addr: 'https://a'}}"
	for name, c := range map[string]struct {
		files map[string]string
		want  Settings
	}{
		"several addresses": {
			map[string]string{".config/incus/config.yml": "remotes: {far: {addr: 'https://a,https://b, https://c', last_working_address: 'https://b'}}"},
			Settings{Address: "https://b", fallbackAddresses: []string{"https://c", "https://a"}},
		},
		"the platform's folder": {
			map[string]string{"xdg/incus/config.yml": far, "xdg/incus/client.crt": "", "xdg/incus/client.key": "", "xdg/incus/client.ca": ""},
			Settings{Address: "https://a", ClientCertificate: "xdg/incus/client.crt", ClientKey: "xdg/incus/client.key", caFile: "xdg/incus/client.ca"},
		},
		"a remote of all users, with a certificate of its own": {
			map[string]string{
				"etc/config.yml": far, "etc/servercerts/far.crt": "", "xdg/incus/client.crt": "", "xdg/incus/client.key": "",
				"xdg/incus/clientcerts/far.crt": "", "xdg/incus/clientcerts/far.key": "",
			},
			Settings{
				Address: "https://a", ServerCertificate: "etc/servercerts/far.crt",
				ClientCertificate: "xdg/incus/clientcerts/far.crt", ClientKey: "xdg/incus/clientcerts/far.key",
			},
		},
		"the user's remote comes first": {
			map[string]string{"etc/config.yml": "remotes: {far: {addr: 'https://b'}}", "etc/servercerts/far.crt": "", "xdg/incus/config.yml": far},
			Settings{Address: "https://a"},
		},
		"a login": {
			map[string]string{
				"xdg/incus/config.yml":          "remotes: {far: {addr: 'https://a', auth_type: oidc}}",
				"xdg/incus/oidctokens/far.json": `{"access_token": "t"}`,
			},
			Settings{Address: "https://a", OIDCToken: "t"},
		},
		"a socket": {
			map[string]string{"xdg/incus/config.yml": "remotes: {far: {addr: 'unix:/my incus/socket', project: apps}}"},
			Settings{Address: "unix:///my incus/socket", Project: "apps"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			home := t.TempDir()
			t.Setenv("HOME", home)
			t.Setenv("XDG_CONFIG_HOME", home+"/xdg")
			t.Setenv("INCUS_GLOBAL_CONF", home+"/etc")
			t.Setenv("INCUS_CONF", "")
			platform, err := os.UserConfigDir()
			if err != nil {
				t.Fatal(err)
			}
			for path, text := range c.files {
				write(t, strings.Replace(home+"/"+path, home+"/xdg", platform, 1), text)
			}
			got := Settings{Remote: "far"}
			if err := got.applyRemote(); err != nil {
				t.Fatal(err)
			}
			for _, path := range []*string{&got.ClientCertificate, &got.ClientKey, &got.ServerCertificate, &got.caFile} {
				*path = strings.NewReplacer(platform, "xdg", home+"/", "").Replace(*path)
			}
			got.Remote = ""
			got.fallbackAddresses = append([]string(nil), got.fallbackAddresses...)
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("got  %+v\nwant %+v", got, c.want)
			}
		})
	}
}

// FuzzTakeRemote fuzzes the code that reads the configuration of the Incus CLI.
func FuzzTakeRemote(f *testing.F) {
	for _, text := range []string{
		"", "- a", "remotes: [", "remotes: {far: {addr: 'https://10.0.0.1:8443', auth_type: tls, project: apps, protocol: incus}, local: {addr: 'unix://'}}\n",
		"remotes:\n  far: {addr: 'unix:///run/incus/socket'}\n", "remotes: {far: {addr: 'https://images.example.net', protocol: simplestreams, public: true}}\n",
		"remotes: {far: {addr: 'https://10.0.0.1:8443', auth_type: oidc}}\n", "remotes: {far: null}\n", "remotes: {far: {addr: 'unix:'}, '../x': {addr: 'https://a'}}\n", "remotes: &a {far: *a}\n",
	} {
		f.Add(text, "far")
		f.Add(text, "local")
	}
	f.Fuzz(func(t *testing.T, text, remote string) {
		dir := t.TempDir()
		t.Setenv("INCUS_CONF", dir)
		t.Setenv("INCUS_GLOBAL_CONF", t.TempDir())
		if err := os.WriteFile(filepath.Join(dir, "config.yml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		s := Settings{Remote: remote, Project: "mine"}
		err := s.applyRemote()
		if (err != nil && strings.TrimSpace(err.Error()) == "") || s.Project != "mine" {
			t.Errorf("%q: project %q, %v", text, s.Project, err)
		}
		if s.ClientCertificate != "" || s.ClientKey != "" || s.ServerCertificate != "" {
			t.Errorf("%q: the settings have certificate files that don't exist: %+v", text, s)
		}
	})
}
