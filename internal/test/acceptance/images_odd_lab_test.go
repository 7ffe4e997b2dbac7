//go:build lab

package acceptance_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

// The media types of OCI and of Docker.
const (
	ociGzip        = "application/vnd.oci.image.layer.v1.tar+gzip"
	ociZstd        = "application/vnd.oci.image.layer.v1.tar+zstd"
	ociConfig      = "application/vnd.oci.image.config.v1+json"
	ociIndex       = "application/vnd.oci.image.index.v1+json"
	dockerGzip     = "application/vnd.docker.image.rootfs.diff.tar.gzip"
	dockerZstd     = "application/vnd.docker.image.rootfs.diff.tar.zstd"
	dockerConfig   = "application/vnd.docker.container.image.v1+json"
	dockerManifest = "application/vnd.docker.distribution.manifest.v2+json"
)

// oddImage is the lab's probe with further layers and another configuration.
type oddImage struct {
	see     string              // a command whose output must be the same in Docker
	config  map[string]any      // added to a Cmd that runs it
	layers  []map[string]string // files, or links if their content begins with "->". The last one has zstd.
	ofOld   bool                // it has Docker's media types
	refusal string
	cure    string // follows the advice of the refusal on Docker's server, and makes the image $TO of $FROM
}

const (
	setsVariable = `printf 'FROM %s\nENV A=one\n' $FROM | docker build --tag $TO - && docker push $TO`
	repacks      = `docker pull $FROM && skopeo copy --dest-tls-verify=false docker-daemon:$FROM docker://$TO` // that registry has plain HTTP
)

const seeThenSleep = `(eval "$SEE") >/dev/shm/seeing 2>&1; mv /dev/shm/seeing /dev/shm/seen; trap exit TERM; sleep 3600 & wait`

var oddImages = map[string]oddImage{
	"whiteouts": {see: "find /srv/a -type f | sort", layers: []map[string]string{
		{"srv/a/gone": "", "srv/a/kept": "", "srv/a/folder/old": ""},
		{"srv/a/.wh.gone": "", "srv/a/folder/.wh..wh..opq": "", "srv/a/folder/new": ""},
	}},
	"empty-entrypoint": {see: "echo started", config: map[string]any{"Entrypoint": []string{""}}},
	"links-in-etc": {
		see: "for f in hosts hostname resolv.conf; do test -s /etc/$f && test ! -h /etc/$f; echo $f $?; done; readlink /etc/mtab; cat /srv/name",
		layers: []map[string]string{{
			"etc/resolv.conf": "->../run/systemd/resolve/stub-resolv.conf", "etc/hosts": "->/run/hosts", "etc/hostname": "->/srv/name", "srv/name": "old",
		}},
	},
	"missing-workdir": {see: "pwd; stat -c %u:%a .", config: map[string]any{"WorkingDir": "/no/such", "User": "app"}},
	"unknown-user":    {see: "id -u; id -G; echo $HOME", config: map[string]any{"User": "4711"}},
	"repeated-env":    {see: `echo "$A" "$B" "${C-unset}"`, config: map[string]any{"Env": []string{"A=1", "A=2", `B= a="b" `, "C="}}},
	"lines-in-cmd": {
		see: `printf '%s|' "$@"`, config: map[string]any{"Cmd": []string{"sh", "-c", seeThenSleep, "sh", "a\nb", `'c' "d"`, ""}},
	},
	"odd-volume": {
		see:    "cat /srv/v/a; grep -c ' /srv/v ' /proc/mounts",
		config: map[string]any{"Volumes": map[string]any{"/srv/../srv/v/": struct{}{}}, "StopSignal": "15"}, layers: []map[string]string{{"srv/v/a": "seed"}},
	},
	"lines-in-env": {
		see: `echo "$A"`, config: map[string]any{"Env": []string{"A=a\nb"}},
		refusal: `its variable "A" has a line break or no value`, cure: setsVariable,
	},
	"env-without": {
		see: `echo "${A-unset}"`, config: map[string]any{"Env": []string{"A"}},
		refusal: `its variable "A" has a line break or no value`, cure: setsVariable,
	},
	"zstd-of-docker": {
		see: "cat /a", layers: []map[string]string{{"a": "a"}}, ofOld: true,
		refusal: "unofficial media type for zstd", cure: repacks,
	},
}

// TestOfficialDockerImages pulls from Docker's own registry, with a login that a URL must encode. Each image has an index with an attestation.
func TestOfficialDockerImages(t *testing.T) {
	const user, plain = "ci@example.net", "hunter2" // the part of the password that no encoding changes
	const password = "p@ss/w:o#r%41d! ä" + plain
	s, engine := newStage(t), docker.Start(t)
	registry := engine.StartRegistry(t, user, password)
	run := s.cli()
	provider := strings.Replace(s.provider(), "  project", fmt.Sprintf(
		"  image_remotes = { private = { server = %q, protocol = \"oci\", username = %q, password = %q, send_login = true, certificate = %q } }\n  project",
		"https://"+registry.Address, user, password, registry.Certificate), 1)

	services := ""
	inDocker := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(oddImages)) {
		one := oddImages[name]
		digest := one.push(t, engine, registry, name)
		inDocker[name] = one.runIn(t, engine, name)
		t.Logf("%s in Docker: %q", name, inDocker[name])

		service := fmt.Sprintf("  %s: {image: %q, healthcheck: {test: [CMD, test, -e, /dev/shm/seen]}}\n", name, registry.Address+"/"+name+":1@"+digest)
		if one.refusal == "" {
			services += service
			continue
		}
		run.file("odd/compose.yaml", "services:\n"+service)
		said := run.fails(provider + stack("odd"))
		if says(t, said, one.refusal); strings.Contains(said, "Creating...") {
			t.Errorf("%s: the plan has not refused it:\n%s", name, said)
		}

		repository := docker.Inside + "/" + name
		if _, err := engine.Run(t.Context(), "env", "FROM="+repository+":1", "TO="+repository+":2", "sh", "-c", one.cure); err != nil {
			t.Fatal(err)
		}
		services += strings.Replace(service, ":1@"+digest, ":2", 1)
	}

	run.file("odd/compose.yaml", "services:\n"+services)
	run.apply(provider + stack("odd"))
	run.settled()
	for name, one := range oddImages {
		if one.refusal != "" {
			continue
		}
		if got := s.shows("odd-"+name, "cat /dev/shm/seen"); got != inDocker[name] {
			t.Errorf("%s sees %q, but in Docker %q", name, got, inDocker[name])
		}
	}
	if state, err := os.ReadFile(filepath.Join(run.w.Dir, "terraform.tfstate")); err != nil || strings.Contains(string(state), plain) {
		t.Errorf("the state contains the password, or can't be read: %v", err)
	}
	run.destroy()
}

func (o oddImage) runIn(t *testing.T, engine *docker.Docker, name string) string {
	t.Helper()
	if _, err := engine.Run(t.Context(), "docker", "run", "--detach", "--name", name, docker.Inside+"/"+name+":1"); err != nil {
		t.Fatal(err)
	}
	seen, err := engine.Run(t.Context(), "docker", "exec", name, "sh", "-c", "until cat /dev/shm/seen 2>/dev/null; do sleep 0.1; done")
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(seen)
}

// push returns the digest of the index.
func (o oddImage) push(t *testing.T, engine *docker.Docker, to *docker.Registry, name string) string {
	t.Helper()
	withGzip, withZstd := ociGzip, ociZstd
	configType, manifestType := ociConfig, image.ManifestType
	if o.ofOld {
		withGzip, withZstd = dockerGzip, dockerZstd
		configType, manifestType = dockerConfig, dockerManifest
	}

	archives := [][]byte{probeArchive(t)}
	for _, files := range o.layers {
		archives = append(archives, archiveOf(t, files))
	}
	var layers []docker.Descriptor
	var ids []string
	for n, archive := range archives {
		ids = append(ids, fmt.Sprintf("sha256:%x", sha256.Sum256(archive)))
		if n > 0 && n == len(o.layers) {
			layers = append(layers, to.PushBlob(name, withZstd, compress(t, engine, "zstd", archive)))
		} else {
			layers = append(layers, to.PushBlob(name, withGzip, compress(t, engine, "gzip", archive)))
		}
	}

	config := map[string]any{"Cmd": []string{"sh", "-c", seeThenSleep}}
	maps.Copy(config, o.config)
	variables, _ := config["Env"].([]string)
	config["Env"] = append([]string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "SEE=" + o.see}, variables...)
	text, err := json.Marshal(map[string]any{
		"os": "linux", "architecture": runtime.GOARCH, "config": config, "rootfs": map[string]any{"type": "layers", "diff_ids": ids},
	})
	if err != nil {
		t.Fatal(err)
	}
	built := to.PushManifest(name, "built", manifestType, map[string]any{"config": to.PushBlob(name, configType, text), "layers": layers})
	built.Platform = map[string]string{"os": "linux", "architecture": runtime.GOARCH}

	attestation := to.PushManifest(name, "attested", image.ManifestType, map[string]any{
		"config": to.PushBlob(name, ociConfig, []byte(`{"os": "unknown", "architecture": "unknown"}`)),
		"layers": []docker.Descriptor{to.PushBlob(name, "application/vnd.in-toto+json", []byte("{}"))},
	})
	attestation.Platform = map[string]string{"os": "unknown", "architecture": "unknown"}
	attestation.Annotations = map[string]string{"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": built.Digest}
	return to.PushManifest(name, "1", ociIndex, map[string]any{"manifests": []docker.Descriptor{attestation, built}}).Digest
}

// probeArchive returns the layer of the lab's probe as a plain tar file.
func probeArchive(t *testing.T) []byte {
	t.Helper()
	folder := officialDirectories()["library/probe:latest"]
	var manifest struct{ Layers [1]docker.Descriptor }
	text, err := os.ReadFile(filepath.Join(folder, image.ManifestFile))
	if err = errors.Join(err, json.Unmarshal(text, &manifest)); err != nil {
		t.Fatal(err)
	}
	layer, err := os.ReadFile(filepath.Join(folder, manifest.Layers[0].Digest))
	if err != nil {
		t.Fatal(err)
	}

	reader, err := gzip.NewReader(bytes.NewReader(layer))
	if err == nil {
		layer, err = io.ReadAll(reader)
	}
	if err != nil {
		t.Fatal(err)
	}
	return layer
}

func archiveOf(t *testing.T, files map[string]string) []byte {
	t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		content := files[name]
		header := tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}
		if target, isLink := strings.CutPrefix(content, "->"); isLink {
			header = tar.Header{Name: name, Mode: 0o777, Typeflag: tar.TypeSymlink, Linkname: target}
			content = ""
		}

		err := w.WriteHeader(&header)
		if err == nil {
			_, err = io.WriteString(w, content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

// compress runs a program that Docker's server has.
func compress(t *testing.T, engine *docker.Docker, program string, content []byte) []byte {
	t.Helper()
	file := filepath.Join(t.TempDir(), "layer")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}
	packed, err := engine.Run(t.Context(), program, "-1", "--quiet", "--stdout", file)
	if err != nil {
		t.Fatal(err)
	}
	return []byte(packed)
}
