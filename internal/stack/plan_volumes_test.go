package stack

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// Earlier releases gave ./Фото the key "dir", because they dropped all letters outside ASCII.
func TestWhichFolderKeepsTheVolumeOfAnEarlierRelease(t *testing.T) {
	photos := "shop-" + compose.KeyOf("./Фото")
	for _, c := range []struct {
		what, mounts string
		exists       []string
		mountedAt    string // the path at which web has the volume shop-dir
		want         bool   // for the first of the mounts
	}{
		{what: "the only folder", mounts: "./Фото:/a", exists: []string{"shop-dir"}, mountedAt: "/a", want: true},
		{what: "the only folder, at another path", mounts: "./Фото:/b", exists: []string{"shop-dir"}, mountedAt: "/a", want: true},
		{what: "beside a folder with another key", mounts: "./Фото:/b, ./other:/c, outside:/d", exists: []string{"shop-dir"}, want: true},
		{what: "beside a new rival", mounts: "./Фото:/a, ./Видео:/b", exists: []string{"shop-dir"}, mountedAt: "/a", want: true},
		{what: "mounted twice beside a rival", mounts: "./Фото:/a, ./Фото:/c, ./Видео:/b", exists: []string{"shop-dir"}, mountedAt: "/a", want: true},
		{what: "beside a rival that has its own volume", mounts: "./Видео:/b, ./Фото:/a", exists: []string{"shop-dir", photos}, want: true},
		{what: "beside a folder whose key it is", mounts: "./Фото:/a, ./_:/b", exists: []string{"shop-dir"}, mountedAt: "/b"},
		{what: "the new rival", mounts: "./Видео:/b, ./Фото:/a", exists: []string{"shop-dir"}, mountedAt: "/a"},
		{what: "a new stack", mounts: "./Фото:/a"},
		{what: "a folder that has its own volume", mounts: "./Фото:/a", exists: []string{"shop-dir", photos}, mountedAt: "/a"},
		{what: "a name in ASCII", mounts: "./plain:/a", exists: []string{"shop-"}},
	} {
		project := draftOf(t, "services: {web: {image: example/web, volumes: ["+c.mounts+"]}}\nvolumes: {outside: {external: true}}").Project
		k := volumeKeys{stack: "shop", exists: map[string]bool{}, mountedAt: map[string]string{"shop-web:" + c.mountedAt: "shop-dir"}}
		for _, name := range c.exists {
			k.exists[name] = true
		}
		for _, v := range project.Services[0].App.Volumes {
			isFirst := v.Common != nil && v.Path == strings.Split(strings.Split(c.mounts, ",")[0], ":")[1]
			if isFirst && k.keepsFormerKey(*v.Common, project) != c.want {
				t.Errorf("%s: want %t", c.what, c.want)
			}
		}
	}
}
