//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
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
	refusal := strings.Join(strings.Fields(run.fails(config)), " ")
	says(t, refusal, "/cache would be empty")
	for _, command := range regexp.MustCompile("`incus ([^`]+)`").FindAllStringSubmatch(refusal, -1) {
		s.incus(strings.Fields(command[1])...)
	}

	says(t, run.applies(config), "before an update: odd 1, web 1 (then 2)")
	s.prints("shop-web", "cat /cache/rows", "row")
	s.prints("shop-odd", "cat /var/run/app/rows", "row")
	run.settled()
}
