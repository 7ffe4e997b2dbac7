//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

func TestOfficialDataOutlivesItsInstances(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	write := func(tag string, replicas int) {
		run.file("shop/compose.yaml", fmt.Sprintf(`services:
  web: {image: "example/service:%s", restart: always, deploy: {replicas: %d}}
  odd: {image: "example/elsewhere:1", restart: always, tmpfs: [/var/run/tmp], volumes: ["state:/var/run/app", "/etc:/lib/modules:ro"]}
volumes: {state: }
`, tag, replicas))
	}
	config := s.provider() + stack("shop") + `output "points" { value = homelabops_stack.shop.restore_point_details }`
	write("1", 2)
	run.apply(config)
	s.inside("shop-web-0", "echo row >/cache/rows")
	s.prints("shop-odd", "echo row >/var/run/app/rows; ls /lib/modules/passwd; stat -f -c %T /var/run/tmp", "/lib/modules/passwd\ntmpfs")
	run.settled()

	run.destroy()
	write("2", 1)
	_, refusal, _ := strings.Cut(strings.Join(strings.Fields(run.fails(config)), " "), "Error: ") // a warning says how to start empty
	says(t, refusal, "/cache would be empty")
	for _, command := range regexp.MustCompile("`incus ([^`]+)`").FindAllStringSubmatch(refusal, -1) {
		s.incus(strings.Fields(command[1])...)
	}

	says(t, run.applies(config), "before an update: odd 1, web 1 (then 2)")
	s.prints("shop-web", "cat /cache/rows", "row")
	s.prints("shop-odd", "cat /var/run/app/rows", "row")
	run.settled()
}

// TestOfficialFolderOutlivesItsStack destroys a stack whose only data is in a folder, and moves its tag to another major version.
func TestOfficialFolderOutlivesItsStack(t *testing.T) {
	s := newStage(t)
	tag := newMovingTag(t)
	folder := serverFolder(t)
	run := s.cli()
	run.file("shop/compose.yaml", fmt.Sprintf(`services: {web: {image: "%s/vaultwarden/server:latest", volumes: ["%s:/data"]}}`, tag.address, folder))
	config := s.provider() + stack("shop")
	first := tag.push("1.34.3")
	run.apply(config)

	run.destroy()
	labels := map[string]string{"org.opencontainers.image.version": "2.0.0"}
	tag.pushLike("vaultwarden/server:1.35.0", "vaultwarden/server", []string{"latest"}, map[string]any{"Labels": labels})

	says(t, run.applies(config), "Update held back", "starts as 1.34.3")
	if got := s.instance("shop-web").Config[app.KeyDigest]; got != first {
		t.Errorf("it runs %s, want %s", got, first)
	}
	run.settled()
}
