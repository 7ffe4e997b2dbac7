package plan

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
)

func TestRemovedFileStaysInItsVolume(t *testing.T) {
	with := func(paths ...string) DesiredState {
		s := DesiredState{App: renderer.App{AppSpec: renderer.AppSpec{
			Name: "web", Volumes: []renderer.Volume{{Name: "data", Path: "/data"}},
		}}, Replicas: app.Replicas{Count: 1}}
		for _, path := range paths {
			s.App.Files = append(s.App.Files, renderer.File{Path: path})
		}
		return s
	}
	request := Request{DesiredState: with("/data/kept")}
	request.Prior.Config = new(with("/data/kept", "/data/removed", "/etc/removed"))
	rendered, err := RenderChange(generic.Stateful{}, request)
	if err != nil {
		t.Fatal(err)
	}
	if got := rendered["0"].leftoverFileWarnings(); len(got) != 1 || !strings.Contains(got[0].Text, "/data/removed") {
		t.Error(got)
	}
}
