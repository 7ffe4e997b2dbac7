//go:build linux

package main

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func TestWhichSharedVolumeGetsTheFilesOfTheImage(t *testing.T) {
	for _, c := range []struct {
		noCopy, isWritable bool
		user               int
		want               bool
	}{
		{isWritable: true, want: true},
		{isWritable: true, noCopy: true},
		{isWritable: true, user: 1000},
		{},
	} {
		if got := maySeed(launcher.SharedVolume{NoCopy: c.noCopy}, c.isWritable, c.user); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
