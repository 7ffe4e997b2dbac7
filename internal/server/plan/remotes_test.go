package plan

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

var someDigest = "@sha256:" + strings.Repeat("ab", 32)

func remotesWith(more map[string]ImageRemote) map[string]ImageRemote {
	all := map[string]ImageRemote{
		"images": {Server: "https://images.example.net", Protocol: "simplestreams"},
		"docker": {Server: "https://docker.io", Protocol: "oci"},
		"ghcr":   {Server: "https://ghcr.io", Protocol: "oci"},
		"work":   {Server: "https://registry.example.net", Protocol: "oci", Username: "ci"},
		"team":   {Server: "https://registry.example.net/team/", Protocol: "oci", Username: "team"},
	}
	maps.Copy(all, more)
	return all
}

func TestResolveImage(t *testing.T) {
	mirror := map[string]ImageRemote{"docker": {Server: "https://mirror.example.net", Protocol: "oci"}}
	hub := map[string]ImageRemote{"hub": {Server: "https://index.docker.io", Protocol: "oci", Username: "me"}}
	for _, c := range []struct {
		name, want string // login, server and the name there
		more       map[string]ImageRemote
	}{
		{name: "web/1.0.0", want: "web/1.0.0"},
		{name: "ghcr.io/org/app", want: "ghcr.io/org/app"},
		{name: "images:debian", want: "https://images.example.net debian"},
		{name: "docker:28", want: "https://docker.io 28"},
		{name: "nginx:1.28", want: "https://docker.io library/nginx:1.28"},
		{name: "nginx:0123456789ab", want: "https://docker.io library/nginx:0123456789ab"},
		{name: "nginx" + someDigest, want: "https://docker.io library/nginx" + someDigest},
		{name: "nginx:1.28" + someDigest, want: "https://docker.io library/nginx:1.28" + someDigest},
		{name: "index.docker.io/nginx:1", want: "https://docker.io library/nginx:1"},
		{name: "vaultwarden/server:1.35", want: "https://docker.io vaultwarden/server:1.35"},
		{name: "images/app:1", want: "https://docker.io images/app:1"},
		{name: "lscr.io/linuxserver/sonarr:4", want: "https://lscr.io linuxserver/sonarr:4"},
		{name: "localhost/app:1", want: "https://localhost app:1"},
		{name: "nas:5000/app:1", want: "https://nas:5000 app:1"},
		{name: "[::1]:5000/app:1", want: "https://[::1]:5000 app:1"},
		{name: "Registry.example.net:443/web:1", want: "ci https://registry.example.net web:1"},
		{name: "registry.example.net:5000/web:1", want: "https://registry.example.net:5000 web:1"},
		{name: "registry.example.net.example.org/web:1", want: "https://registry.example.net.example.org web:1"},
		{name: "registry.example.net/team/web:1", want: "team https://registry.example.net/team/ web:1"},
		{name: "nginx:1.28", more: mirror, want: "https://mirror.example.net library/nginx:1.28"},
		{name: "nginx:1.28", more: hub, want: "me https://index.docker.io library/nginx:1.28"},
		{name: "nginx:1.28", more: map[string]ImageRemote{"nginx": {Server: "https://a.example.net"}}, want: "https://a.example.net 1.28"},
	} {
		ref, remote, err := ResolveImage(c.name, remotesWith(c.more))
		ref.Remote = ""
		if got := strings.TrimSpace(remote.Username + " " + remote.Server + " " + ref.String()); err != nil || got != c.want {
			t.Errorf("%s: got %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}

func TestResolveImageExplainsMistakes(t *testing.T) {
	for name, want := range map[string]string{
		"imges:debian/13":           `unknown remote "imges". Known remotes: docker, ghcr, images`,
		"dokcer:nginx:1.28":         `unknown remote "dokcer"`,
		"dokcer:library/nginx:1.28": `unknown remote "dokcer"`,
		"localhost:5000/app":        `"localhost:5000/app:latest"`,
		"nas.lan:5000/App:1":        "lower-case",
	} {
		if _, _, err := ResolveImage(name, remotesWith(nil)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestSpellingsNameOnlyTheSameImage(t *testing.T) {
	images := [][]string{
		{"nginx:1.28", "docker:nginx:1.28", "docker:library/nginx:1.28", "library/nginx:1.28", "docker.io/nginx:1.28", "index.docker.io/library/nginx:1.28"},
		{"nginx:latest", "docker:nginx"},
		{"nginx" + someDigest, "docker:library/nginx" + someDigest},
		{"nginx/nginx:1.28", "docker:nginx/nginx:1.28"},
		{"ghcr.io/library/nginx:1.28", "ghcr:library/nginx:1.28"},
		{"registry.example.net/team/web:1", "work:team/web:1", "team:web:1"},
		{"work:web:1", "registry.example.net/web:1"},
		{"nginx"}, {"images:nginx"},
	}
	for _, more := range []map[string]ImageRemote{nil, {"docker": {Server: "https://mirror.example.net", Protocol: "oci"}}} {
		remotes := remotesWith(more)
		for _, names := range images {
			for _, a := range names {
				for _, b := range slices.Concat(images...) {
					want := slices.Contains(names, b)
					if same, listed := SameImage(a, b, remotes), a == b || slices.Contains(Spellings(a, remotes), b); same != want || listed != want {
						t.Errorf("%s and %s: the same: %t, listed: %t; want %t", a, b, same, listed, want)
					}
				}
			}
		}
	}
}
