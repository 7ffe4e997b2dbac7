package compose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

func TestPWDIsTheFolderOfTheProjectInEachFile(t *testing.T) {
	in := input(t, files{
		"compose.yaml": "include: ['${PWD}/more/a.yaml']", ".env": "DATA=${PWD}/data", "a.env": "FROM=${COMPOSE_PROJECT_NAME}",
		"base.yaml": "services: {base: {image: a}}",
		"more/a.yaml": `services: {a: {extends: {file: "$PWD/base.yaml", service: base}, env_file: "${PWD}/a.env", environment: {AT: "${PWD}/x"},
  volumes: ["${PWD}/one:/1", "${DATA}:/2", "./own:/3", "/srv/${COMPOSE_PROJECT_NAME}:/4"]}}`,
	})
	p := load(t, in)
	equal(t, "folders", p.Folders, files{"dir-one": "./one", "dir-data": "./data", "dir-more-own": "./more/own"})
	equal(t, "environment", p.Services[0].App.Environment, files{"AT": "./x", "FROM": "shop"})

	in = input(t, web(`volumes: ["${PWD}/a/:/a", {type: bind, source: "$PWD/b", target: /b}]`, "command: ls $PWD", "environment: [PWD]"))
	now := load(t, in).Digest
	in.PWDOfFile = true
	equal(t, "digest without includes", now, load(t, in).Digest)
}

func TestOnlyServicesThatRunCountAndMayAllDependOnEachOther(t *testing.T) {
	text := "services:\n  s0: {image: a}\n  s1: {image: a}\n"
	for n := 2; n < MaxServices; n++ {
		text += fmt.Sprintf("  s%d: {image: a, depends_on: [s%d, s%d]}\n  off%[1]d: {image: a, profiles: [other]}\n", n, n-1, n-2)
	}
	p := load(t, input(t, files{"compose.yaml": text}))
	equal(t, "upstreams", p.Services[MaxServices-1].App.Named(), []string{"shop-s47", "shop-s48"})
}

func TestAServiceWithoutANetworkSharesNone(t *testing.T) {
	in := input(t, files{"compose.yaml": `services: {a: {image: a, network_mode: none, ports: ["80:80"]}, b: {image: a, network_mode: none},
  c: {image: a, network_mode: host}}`})
	in.HostNetwork.Parent = "eth0"
	var got []string
	for _, s := range load(t, in).Services {
		got = append(got, fmt.Sprint(s.Segment.Index, s.Segment.Internal, len(s.Segment.Networks), len(s.App.Ports)))
	}
	equal(t, "segments", got, []string{"1 true 1 0", "2 true 1 0", "0 false 1 0"})
}

func TestABuiltImageComesFromDockerHubOnlyIfTheUserNamesIt(t *testing.T) {
	in := input(t, web("build: ."))
	_, err := Load(t.Context(), in)
	equal(t, "refused", strings.Contains(fmt.Sprint(err), "would get docker.io/library/nginx:latest from Docker Hub"), true)
	in.Overrides = map[string]Override{"web": {Image: "nginx"}}
	equal(t, "confirmed", notes(load(t, in)), "[]")
}

func TestTheDeviceOfAShareIsUnescapedAsInDocker(t *testing.T) {
	for _, c := range []struct{ device, options, want string }{
		{"//nas/My%20Films", "password=,,vers=3", "//nas/My Films"},
		{"//nas/My%20Films", "addr=192.0.2.1", "//nas/My Films"},
		{"//nas/My%20Films", "addr=nas", "//nas/My%20Films"},
		{"//192.0.2.1/My%20Films", "", "//192.0.2.1/My%20Films"},
		{"//nas/a", "password=x,${EXTRA:-},ro", "//nas/a"},
		{"//nas/a", "username=${LOGIN}", "//nas/a"},
		{"//nas/100%", "", "//nas/100%"},
	} {
		all := smb(c.device, c.options)
		all[".env"] = "LOGIN=me,password=x"
		equal(t, c.options, load(t, input(t, all)).Services[0].App.Container.Options.Shares[0].Device, c.want)
	}
}

func TestLabelsOfTraefikShowRoutesFromAnEnvFileButNoSecret(t *testing.T) {
	for label, isShown := range map[string]bool{
		"routers.a.rule=Host(`a.${X}`)":                                true,
		"routers.${X}.rule=Host(`${KEYCLOAK_HOST}`)":                   true,
		"middlewares.a.forwardauth.address=http://a/?rd=https://${X}/": true,
		"middlewares.a.forwardauth.address=http://me:${X}@a":           false,
		"middlewares.a.forwardauth.address=http://a?token=${X}":        false,
		"middlewares.a.basicauth.users=${X}":                           false,
		"middlewares.a.headers.customRequestHeaders.A=${X}":            false,
		"middlewares.a.plugin.bouncer.lapi=${X}":                       false,
		"routers.a.tls.certresolver=${X}":                              true,
		"routers.a.rule=Host(`${X}`) && Path(`/a`)":                    true,
		"routers.a.rule=Host(`${X}`) && Path(`/${X}`)":                 false,
		"routers.a.rule=${RULE}":                                       false,
		"routers.a.rule=Header(`A`, `${X}`)":                           false,
		"routers.a.rule=Host(`${APIKEY}`)":                             false,
		"routers.a.rule=Host(`${HOOK}`)":                               false,
		"routers.a.rule=Host(`${HIDDEN}`)":                             false,
	} {
		all := web("environment: [HIDDEN]", fmt.Sprintf("labels: [%q]", "traefik.http."+label))
		all[".env"] = "X=example\nRULE=Host(`a`) && Path(`/b`)\nKEYCLOAK_HOST=id\nAPIKEY=hunter2-key\nHOOK=/${APIKEY}"
		in := input(t, all)
		in.Secrets = []string{"HIDDEN"}
		for _, value := range load(t, in).Services[0].Labels {
			equal(t, label, value != nil, isShown)
		}
	}
}

func TestAnErrorHidesValuesOfEnvFilesButNoNames(t *testing.T) {
	for _, name := range []string{"shop", "paperless", "my_web_shop"} {
		for _, keys := range []string{"depends_on: [other]", "user: '${PASSWORD}'"} {
			m := new(mask.Mask)
			in := input(t, files{
				"compose.yaml": "include: [more/a.yaml]", ".env": "DB_USER=" + name + "\nAUTH_USER=" + name,
				"more/a.yaml": "services: {" + name + ": {image: a, " + keys + "}}", "more/.env": "PASSWORD=hunter2!",
			})
			in.Name = "home"
			_, err := Load(m.In(t.Context()), in)
			if said := m.Message(fmt.Sprint(err)); !strings.Contains(said, `service "`+name+`"`) || strings.Contains(said, "hunter2") {
				t.Error(said)
			}
		}
	}
}

func TestSoftwareThatControlsContainersThroughASocketProxyGetsAWarning(t *testing.T) {
	in := project(t, `services: {a: {image: amir20/dozzle, environment: {DOCKER_HOST: "tcp://proxy:2375"}}}`)
	in.DockerSocket = "default/home"
	equal(t, "warned", strings.Contains(notes(load(t, in)), "service a reads the logs of containers"), true)
}

func TestAnAdoptionThatOnlyTheServerRemembersGetsAWarning(t *testing.T) {
	for mount, want := range map[string]bool{"/srv/x:/data": false, "/srv/x:/data:ro": true} {
		in := input(t, web("volumes: ['"+mount+"']"))
		in.AdoptFolders = []string{"/srv"}
		in.CopiedFolders = []string{"/srv/x"}
		equal(t, mount, strings.Contains(notes(load(t, in)), "before you restore a lost server"), want)
	}
}

func TestTheAdviceForAGPUIsEnough(t *testing.T) {
	for _, keys := range []string{
		"gpus: all", "devices: [nvidia.com/gpu=all]", "deploy: {resources: {reservations: {devices: [{driver: nvidia, capabilities: [gpu]}]}}}",
	} {
		in := input(t, web(keys))
		if _, err := Load(t.Context(), in); err == nil || !strings.Contains(err.Error(), "it reserves a GPU") {
			t.Errorf("%s: got %v", keys, err)
		}
		in.Overrides = map[string]Override{"web": {HasGPU: true}}
		equal(t, keys, notes(load(t, in)), "[]")
	}
}
