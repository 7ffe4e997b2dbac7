// Command kubelet is a substitute for the kubelet that runs no containers. It registers its Node, and answers the provider's test pod.
// It also writes the credentials of the cluster to the paths of k3s.
//
//	kubelet VERSION    run the Node
//	kubelet get PATH   print a response of the API server
//
// It imports only the standard library, because it is compiled outside of the module.
package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

var client = &http.Client{Timeout: 10 * time.Second}

func main() {
	certificate, key := credentials()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	client.Transport = &http.Transport{TLSClientConfig: &tls.Config{
		ServerName: "kubernetes", RootCAs: roots, Certificates: []tls.Certificate{must(tls.X509KeyPair(certificate, key))},
	}}
	if os.Args[1] == "get" {
		fmt.Printf("%s\n", must(send(http.MethodGet, os.Args[2], "")))
		return
	}
	const folder = "/var/lib/rancher/k3s/server/tls/etcd/"
	write(folder+"server-ca.crt", certificate)
	write(folder+"client.crt", certificate)
	write(folder+"client.key", key)
	write("/etc/rancher/k3s/k3s.yaml", fmt.Appendf(nil, kubeconfig, base64.StdEncoding.EncodeToString(certificate), base64.StdEncoding.EncodeToString(key)))

	name := must(os.Hostname())
	for registered := false; ; time.Sleep(500 * time.Millisecond) {
		var err error
		if registered {
			err = answerTestPod(name)
		} else {
			_, err = send(http.MethodPost, "/api/v1/nodes", fmt.Sprintf(node, name, os.Args[1]))
			registered = err == nil || strings.Contains(err.Error(), "AlreadyExists")
		}
		if err != nil {
			log.Print(err)
		}
	}
}

const kubeconfig = `apiVersion: v1
kind: Config
current-context: default
contexts: [{name: default, context: {cluster: default, user: default}}]
clusters: [{name: default, cluster: {server: "https://127.0.0.1:6443", tls-server-name: kubernetes, certificate-authority-data: %[1]s}}]
users: [{name: default, user: {client-certificate-data: %[1]s, client-key-data: %[2]s}}]
`

const node = `{"metadata": {"name": %q}, "status": {"nodeInfo": {"kubeletVersion": %q},
	"capacity": {"cpu": "8", "memory": "16Gi", "pods": "110"}, "conditions": [{"type": "Ready", "status": "True"}]}}`

// answerTestPod gives an address to the pod with which the provider checks a new Node.
func answerTestPod(name string) error {
	_, err := send(http.MethodPatch, "/api/v1/namespaces/kube-system/pods/homelab-ops-test-"+name+"/status", `{"status": {"podIP": "192.0.2.1"}}`)
	if err != nil && strings.Contains(err.Error(), "NotFound") {
		return nil
	}
	return err
}

// send sends a request to the upstream control plane, or to the address in the variable SERVER, or to this instance.
func send(method, path, body string) ([]byte, error) {
	upstream, _ := os.ReadFile("/etc/homelab-ops/kubernetes/control_plane")
	server := strings.Fields(string(upstream) + os.Getenv("SERVER") + " 127.0.0.1")[0]
	request := must(http.NewRequest(method, "https://"+server+":6443"+path, strings.NewReader(body)))
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s", method, path, text)
	}
	return text, err
}

// credentials returns the certificate chain that all servers and clients use, and its key, which is also the CA's key. The key is
// derived from the secret "token", so instances with the same token trust each other.
func credentials() (certificate, key []byte) {
	seed := sha256.Sum256(must(os.ReadFile("/etc/homelab-ops/secrets/token")))
	private := must(ecdsa.ParseRawPrivateKey(elliptic.P256(), seed[:]))
	end := time.Now().AddDate(1, 0, 0)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, NotAfter: end, IsCA: true, BasicConstraintsValid: true}
	admin := &x509.Certificate{
		Subject: pkix.Name{CommonName: "admin", Organization: []string{"system:masters"}}, NotAfter: end,
		DNSNames: []string{"kubernetes", "localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	for _, template := range []*x509.Certificate{admin, ca} {
		der := must(x509.CreateCertificate(rand.Reader, template, ca, private.Public(), private))
		certificate = append(certificate, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return certificate, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(private))})
}

func write(path string, content []byte) {
	must(0, os.MkdirAll(filepath.Dir(path), 0o700))
	must(0, os.WriteFile(path, content, 0o600))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
