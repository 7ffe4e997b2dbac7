//go:build linux

package image

import (
	"context"
	_ "embed"
	"fmt"
	"os/exec"
	"path/filepath"
)

var (
	//go:embed kubernetes/kubelet.go
	kubeletSource []byte
	//go:embed kubernetes/server
	kubernetesServer string
	//go:embed kubernetes/install
	kubernetesInstall string
)

// k8sServer returns the recipe for a node of a control plane, with the real API server and etcd, for tests of membership. It starts in seconds
// and needs no nesting, because it runs no containers. kubeadm.go has the images of a whole cluster.
func k8sServer(version string) Recipe {
	return Recipe{
		Name: "k8s-server", Version: version, Description: "Kubernetes control plane with the file paths of k3s",
		Suite: "trixie", Packages: []string{"etcd-server", "etcd-client"},
		Kubernetes: []string{"kube-apiserver"}, SimulatedKubelet: true,
		Service: kubernetesServer, StopSignal: "KILL",
		Companion: "#!/bin/sh\n[ $1 = stop ] || exec /usr/local/bin/kubelet v" + version + " >>/var/log/kubelet.log 2>&1\n",
	}
}

// k8sAgent returns the recipe for a worker node.
func k8sAgent(version string) Recipe {
	return Recipe{
		Name: "k8s-agent", Version: version, Description: "Kubernetes worker that runs no containers",
		SimulatedKubelet: true, StopSignal: "TERM",
		Service: "#!/bin/sh\nexec /usr/local/bin/kubelet v" + version + "\n",
	}
}

// addKubernetes adds the recipe's programs of Kubernetes to the root file system.
func (b Builder) addKubernetes(ctx context.Context, root string, recipe Recipe) error {
	for _, program := range recipe.Kubernetes {
		path, err := b.KubernetesProgram(ctx, recipe.Version, program)
		if err != nil {
			return err
		}
		if err := copyFile(path, filepath.Join(root, "usr/local/bin", program)); err != nil {
			return err
		}
	}
	if !recipe.SimulatedKubelet {
		return nil
	}
	return compile(ctx, map[string][]byte{"main.go": kubeletSource}, filepath.Join(root, "usr/local/bin/kubelet"))
}

// KubernetesProgram returns the path of a program of Kubernetes, such as kubeadm. It installs the program into the cache if necessary.
func (b Builder) KubernetesProgram(ctx context.Context, version, program string) (string, error) {
	name := "kubernetes-server"
	switch program {
	case "kubeadm", "kubelet", "kube-proxy":
		name = "kubernetes-node"
	case "kubectl":
		name = "kubernetes-client"
	}
	cache := filepath.Join(b.cache(), name+"-"+version)
	install := exec.CommandContext(ctx, "bash", "-c", kubernetesInstall, "install", name, version, cache, program)
	if output, err := install.CombinedOutput(); err != nil {
		return "", fmt.Errorf("install %s: %w: %s", program, err, output)
	}
	return filepath.Join(cache, "bin", program), nil
}
