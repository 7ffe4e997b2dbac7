//go:build lab

package acceptance_test

import (
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

const twoStages = `FROM probe AS builder
RUN echo built in the first stage >/page
FROM probe
COPY --from=builder /page /www/index.html
`

// TestOfficialOwnImageSurvivesTheServer follows the guide "Images that you build", and the commands in the plan's error.
func TestOfficialOwnImageSurvivesTheServer(t *testing.T) {
	const page, registry = "templates/guides/own-images.md", "localhost:39500"
	inLab := strings.NewReplacer("127.0.0.1:5000", "127.0.0.1:39500", "localhost:5000", registry, "registry.example.net", registry)
	repository := newStage(t).restServer()
	s, engine := privateStage(t), docker.Start(t, "library/probe:latest")
	run := s.cli()
	run.file("registry/compose.yaml", inLab.Replace(fromPage(t, page, "Run your own registry", "yaml")))
	run.file("shop/compose.yaml", `services: {web: {build: ., restart: always, ports: ["127.0.0.1:39501:8080"]}}`)
	run.file("shop/Dockerfile", twoStages)
	base := func() string {
		remote := inLab.Replace(fromPage(t, page, "Allow plain HTTP", "hcl"))
		provider := strings.Replace(s.provider(), "  project =", remote+"  project =", 1)
		return provider + offsite(repository) + fromPage(t, page, "Run your own registry", "hcl")
	}
	run.apply(base())

	// This stands for the tunnel of ssh.
	if err := engine.InNetwork(func() error {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:39500")
		if err == nil {
			lab.Relay(t, listener, "tcp", "127.0.0.1:39500")
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}

	refusal := inLab.Replace(run.fails(base() + stack("shop")))
	commands := regexp.MustCompile(`(?m)^ +docker .*$`).FindAllString(refusal, -1)
	override := regexp.MustCompile(`overrides = \{ "web" = \{ image .*`).FindString(refusal)
	if _, err := engine.Run(t.Context(), "sh", "-ec", "cd "+run.w.Dir+"\n"+strings.Join(commands, "\n")); err != nil {
		t.Fatalf("%v\n%s", err, refusal)
	}
	says(t, run.fails(base()+stack("shop", override)), "own-images.md#allow-plain-http")
	mustShell(t, inLab.Replace(fromPage(t, page, "Allow plain HTTP", "sh"))) // /etc is private to tools/incus7
	run.apply(base() + stack("shop", override))
	answers(t, nil, "http://127.0.0.1:39501/", "built in the first stage")
	s.backUp()
	s.Delete(t)

	s = privateStage(t)
	restoring := strings.Replace(base(), toOffsite, toOffsite+", "+latest, 1)
	run.write(restoring + stack("shop", override))
	out, err := run.w.Apply(t.Context(), "-target=homelabops_stack.registry")
	run.expect(0, out, err)
	run.apply(restoring + stack("shop", override))
	answers(t, nil, "http://127.0.0.1:39501/", "built in the first stage")
}
