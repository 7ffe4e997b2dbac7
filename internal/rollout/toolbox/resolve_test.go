package toolbox

import (
	"path"
	"testing"
)

func TestLinksOfTheServerAreFollowed(t *testing.T) {
	links := map[string]string{
		"/srv/photos": "/mnt/disk/photos", "/srv/near": "../mnt/near/", "/srv/twice": "photos", "/srv/loop": "loop",
		"/home": "/mnt/disk/home", "/mnt/disk/home/films": "../films",
	}
	for source, want := range map[string]string{
		"/srv/plain":       "/srv/plain",
		"/srv/photos":      "/mnt/disk/photos",
		"/srv/photos/2024": "/mnt/disk/photos/2024",
		"/srv/near":        "/mnt/near",
		"/srv/twice":       "/mnt/disk/photos",
		"/home/films":      "/mnt/disk/films",
		"/srv/loop":        "",
	} {
		got, err := resolve(source, func(folder, name string) (string, error) { return links[path.Join(folder, name)], nil })
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q (%v), want %q", source, got, err, want)
		}
	}
}
