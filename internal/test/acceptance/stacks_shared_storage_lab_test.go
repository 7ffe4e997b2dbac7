//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// uploadShop has a volume over the program of web, which therefore starts only if that volume gets the files of the image.
const uploadShop = `services:
  proxy:
    image: nginx:1.28.0
    ports: ["39081:80"]
    volumes: ["./proxy.conf:/etc/nginx/conf.d/default.conf:ro", certificates:/certificates]
    deploy: {placement: {constraints: [node.role == manager]}}
  web:
    image: example/service:${TAG:-1}
    configs: [{source: upload, target: /tmp/www/cgi-bin/upload, mode: 0755}]
    healthcheck: {test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8080/release"], interval: 2s, start_period: 1m}
    volumes: [uploads:/cache, programs:/usr/local/bin]
    deploy: {replicas: 3, update_config: {order: start-first}}
  db:
    image: postgres:17.6
    environment: {POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*"]
    volumes: [db:/var/lib/postgresql/data]
volumes: {certificates: , uploads: , programs: , db: }
configs:
  upload:
    content: |
      #!/bin/sh
      hostname >/cache/$$QUERY_STRING && printf 'Content-Type: text/plain\r\n\r\nsaved'
`

// startUploads uploads through the proxy on a node. The function ends that, and returns the names of the confirmed files.
func startUploads(t *testing.T, node lab.Member) (stop func() []string) {
	ctx, cancel := context.WithCancel(t.Context())
	client := &http.Client{Transport: &http.Transport{DialContext: node.Dial}, Timeout: 2 * time.Second}
	result := make(chan []string, 1)
	go func() {
		var confirmed []string
		for n := 0; ctx.Err() == nil; n++ {
			time.Sleep(100 * time.Millisecond)
			request, _ := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprintf("http://%s:39081/cgi-bin/upload?%d", node.IP(), n), nil)
			response, err := client.Do(request)
			if err != nil {
				continue
			}
			if body, _ := io.ReadAll(response.Body); string(body) == "saved" {
				confirmed = append(confirmed, strconv.Itoa(n))
			}
			_ = response.Body.Close()
		}
		result <- confirmed
	}()
	return func() []string {
		cancel()
		return <-result
	}
}

// TestOfficialUploadsInSharedStorageOutliveANode follows the guide on shared storage. All nodes are on one machine, so any folder is shared.
func TestOfficialUploadsInSharedStorageOutliveANode(t *testing.T) {
	t.Parallel()
	export := serverFolder(t)
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	m1, m3 := s.Members()[0], s.Members()[2]
	run := &cli{t: t, w: s.w}
	run.file("shop/compose.yaml", uploadShop)
	run.file("shop/proxy.conf", spreadProxy)
	const safe = `overrides = { web = { start_empty = ["/usr/local/bin"] } }
volumes = { uploads = { share_safe = "each upload has its own name" }, programs = { share_safe = "nothing writes to it" } }`
	shop := func(more ...string) string {
		return stack("shop", append(more, safe, fmt.Sprintf("shared_storage = { path = %q }", export))...)
	}
	replicaOn := func(node string) string {
		return strings.Fields(s.list("list", "^shop-web", "location="+node, "--columns", "n"))[0]
	}

	t.Log("a stack with local volumes gets shared storage")
	run.apply(s.block() + stack("shop", safe))
	s.inside(replicaOn("m1"), "echo old >/cache/old; chown 33:7 /cache/old")
	s.do(m3.Hide(t.Context(), export))
	says(t, run.fails(s.block()+shop()), "node m3 doesn't see what node m1 writes", "Nothing was changed",
		"no rollback restores", "certificates: local (proxy has the constraint node.role == manager)", "db: local (db is a database)")
	mustShell(t, "test -z \"$(ls -A "+export+")\"")
	s.do(m3.Show(t.Context(), export))
	said := run.fails(s.block() + shop())
	says(t, said, "/default/shop/uploads has no files")
	command := regexp.MustCompile("mkdir -p [^`]+").FindString(strings.Join(strings.Fields(said), " "))
	mustShell(t, "export INCUS_SOCKET="+s.Socket("m1")+"; "+command)
	says(t, run.applies(s.block()+shop()), "web on m1, m2, m3")
	run.settled()

	t.Log("a node without the mount starts nothing")
	lost := replicaOn("m3")
	_, err := s.Incus(t.Context(), "stop", "--force", lost)
	s.do(err)
	s.do(m3.Hide(t.Context(), export))
	if _, err := s.Incus(t.Context(), "start", lost); !strings.Contains(fmt.Sprint(err), `"shared.`) {
		t.Errorf("the start has not failed at a shared volume: %v", err)
	}
	s.do(m3.Show(t.Context(), export))
	run.apply(s.block() + shop())

	t.Log("that node is lost")
	stop := startUploads(t, m1)
	takenBy := func() string {
		return mustShell(t, "cat "+export+"/default/shop/uploads/* | grep -cx "+lost+" || true")
	}
	await(t, "its replica has taken ten uploads", func() bool { return len(takenBy()) > 1 })
	s.do(s.Crash("m3"))
	s.waitUntilOffline("m3")
	provider := s.block(`drain_nodes = ["m3"]`)
	run.apply(provider + shop())
	confirmed := stop()
	hasAll := "cd /cache; test $(stat -c %u:%g old) = 33:7; for name in " + strings.Join(confirmed, " ") + "; do test -s $name; done"
	s.inside(replicaOn("m1"), hasAll)
	s.inside(replicaOn("m2"), hasAll)
	t.Logf("0 of %d uploads are lost, of which the lost node has taken %s", len(confirmed), takenBy())
	run.settled()

	t.Log("it returns, and then the shared storage is lost")
	s.endFault("m3")
	run.apply(s.block() + shop())
	base := s.withGarage(run) // without the stack, whose next creation finds its data
	run.apply(base + shop(backedUp()))
	s.inside(theAgent+"-m1", "backup now shop")
	run.apply(base)
	mustShell(t, "rm -r "+export+"/default")
	says(t, run.fails(base+shop(backedUp())), "the stack has had data in")
	says(t, run.applies(base+shop(backedUp(latest))), "Folder was restored")
	s.inside(replicaOn("m3"), hasAll)
	run.settled()
}

// TestOfficialSharedFolderSaysWhoseDataItHas follows the advice of each refusal.
func TestOfficialSharedFolderSaysWhoseDataItHas(t *testing.T) {
	t.Parallel()
	first, second := serverFolder(t), serverFolder(t)
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	const file = "services: {web: {image: 'example/service:${TAG}', volumes: ['KEY:/cache']}}\nvolumes: {KEY: {name: shop_uploads}}\n"
	key := "uploads"
	run.file("shop/compose.yaml", strings.ReplaceAll(file, "KEY", key))
	shop := func(export, tag string, proposed ...string) string {
		lines := strings.Join(proposed, "\n")
		if !strings.HasPrefix(lines, "volumes") {
			lines += fmt.Sprintf("\nvolumes = { %q = { } }", key)
		}
		lines = strings.Replace(lines, fmt.Sprintf("volumes = { %q = {", key), fmt.Sprintf(`volumes = { %q = { shared = "plain files",`, key), 1)
		return s.block() + stack("shop", lines, fmt.Sprintf("shared_storage = { path = %q }\nvariables = { TAG = %q }", export, tag))
	}
	folder, other := first+"/default/shop/uploads", second+"/default/shop/uploads"
	// refuses returns the line that the refusal proposes.
	refuses := func(config, why string) string {
		t.Helper()
		list := "find " + first + " " + second + " -printf '%p %s\\n'"
		before := mustShell(t, list)
		said := run.fails(config)
		says(t, said, why, "Nothing was changed")
		if after := mustShell(t, list); after != before {
			t.Errorf("the refusal has changed the storage from\n%s\nto\n%s", before, after)
		}
		lines := regexp.MustCompile(`\w+ = \{ "\w+" = \{ (accept_data|start_empty) [^}]+\} \}`).FindAllString(strings.Join(strings.Fields(said), " "), -1)
		return lines[len(lines)-1]
	}

	t.Log("another cluster has a stack of this name")
	mustShell(t, "mkdir -p -m 777 "+folder+"; mkdir "+folder+"/.homelab-ops-mark-0123456789-1; echo foreign >"+folder+"/a")
	run.apply(shop(first, "1", refuses(shop(first, "1"), "has the mark of another volume")))

	t.Log("the mark is deleted")
	mustShell(t, "rmdir "+folder+"/.homelab-ops-mark-*")
	run.apply(shop(first, "2", refuses(shop(first, "2"), "has lost the mark")))

	t.Log("the data moves to another export, which then changes back")
	mustShell(t, "cp -a "+first+"/default "+second)
	run.apply(shop(second, "2"))
	mustShell(t, "echo new >"+other+"/a")
	refuses(shop(first, "2"), "has earlier data")
	mustShell(t, "rm -r "+folder+"; cp -a "+other+" "+folder)
	run.apply(shop(first, "2"))

	t.Log("the volume gets another key, and keeps its name")
	key = "media"
	run.file("shop/compose.yaml", strings.ReplaceAll(file, "KEY", key))
	says(t, run.applies(shop(first, "1")), "media: "+folder, "restores all versions, but no data")
	run.settled()

	t.Log("after a destroy, the NAS lacks its disk")
	says(t, run.applies(s.block()), folder+" in shared storage was kept")
	if listed := mustShell(t, "cd "+run.w.Dir+"; "+path.Dir(run.installCommand())+"/bin/homelabops df"); !strings.Contains(listed, folder) {
		t.Errorf("df doesn't name the folder:\n%s", listed)
	}
	mustShell(t, "mv "+folder+" "+folder+".away; mkdir -m 777 "+folder)
	startEmpty := refuses(shop(first, "1"), "is missing or empty")
	says(t, run.applies(shop(first, "1", startEmpty)), "the new stack starts on "+folder)

	t.Log("the disk returns")
	run.apply(s.block())
	mustShell(t, "rm -r "+folder+"; mv "+folder+".away "+folder)
	run.apply(shop(first, "1", refuses(shop(first, "1"), "has earlier data")))
	s.inside("shop-web", "grep -qx new /cache/a")
}

// The emulated server is a cluster of one node, and its own NAS.
func TestOnHostSharedStorageOnNFS(t *testing.T) {
	h := lab.AttachHost(t)
	h.BecomeCluster(t)
	h.Shell(t, `set -e; rm -rf /srv/nas; install -d -o 1000 -g 1000 /srv/nas /srv/nas/films; echo film >/srv/nas/films/a
echo '/srv/nas localhost(rw,all_squash,anonuid=1000,anongid=1000,no_subtree_check,fsid=7)' >/etc/exports
printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf; systemctl restart nfs-server`)
	s := newStageOn(t, h.Lab)
	run := s.cli()
	run.file("shop/compose.yaml", `services:
  web:
    image: example/service:1
    user: "33:33"
    volumes: [programs:/usr/local/bin, "films:/films:ro"]
    healthcheck: {test: [CMD, test, -s, /films/a], interval: 10s}
volumes: {programs: , films: {driver_opts: {type: nfs, device: ":/srv/nas/films", o: "addr=localhost,nfsvers=4.1"}}}
`)
	base := s.patientProvider() + offsite(s.restServer())
	config := func(more ...string) string {
		const storage = `shared_storage = { nfs = "localhost:/srv/nas" }
overrides = { web = { share_safe = "it has only plain files" } }`
		return base + stack("shop", storage, backedUp(append(more, `folders = ["localhost:/srv/nas/films"]`)...))
	}
	const drills = `drill_every = "30d"`
	const agent, upload = theAgent + "-m1", `/.launcher exec sh -c 'umask 77; mkdir -p /cache/new; echo upload >>/cache/new/a; cat /cache/new/a /films/a'`

	says(t, run.applies(config(`restore = "none"`)), "web-cache: localhost:/srv/nas/"+s.project+"/shop/web-cache (no constraint pins web)")
	s.prints("shop-web", upload, "upload\nfilm")
	t.Log("it runs")
	s.inside(agent, "backup now shop")
	t.Log("it is backed up")

	s.incus("delete", "--force", "shop-web")
	h.Shell(t, "rm -r /srv/nas/films/a /srv/nas/"+s.project)
	says(t, run.applies(config(latest, drills)), "Folder was restored")
	s.prints("shop-web", upload, "upload\nupload\nfilm")
	t.Log("it is restored")

	s.inside(agent, "backup now shop")
	says(t, run.applies(config(latest, drills)), "Drill passed")
	h.Shell(t, "rmdir /run/homelab-ops-shares && ! incus list --all-projects | grep toolbox")
}
