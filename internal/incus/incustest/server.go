package incustest

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry/registrytest"
)

// Names of objects on every new Server.
const (
	// DefaultNetwork is a managed bridge with the subnet 10.99.0.0/24.
	DefaultNetwork = "incusbr0"
	// DefaultPool is a storage pool with the driver btrfs.
	DefaultPool = "default"
	// DefaultProfile contains a root disk on DefaultPool and a network device on DefaultNetwork.
	DefaultProfile = "default"
)

// Server is an in-memory Incus server. It is safe for concurrent use. Set the hooks (OnStart and so on) before the
// first request. Hooks may call methods of the Server.
type Server struct {
	// UsedSpace is what each pool reports as used, of 100 GiB.
	UsedSpace uint64
	// UsedBelow is the percentage that is used of the disk at a path of each instance. Other paths are on the pool.
	UsedBelow map[string]uint64
	// CutOff is a member whose links hear no others.
	CutOff string
	// OpenRequests is what the launcher of each instance reports at the end of a drain.
	OpenRequests int

	// OnStart is called when an instance starts. An error makes the start fail.
	OnStart func(instance incus.Instance) error
	// OnStop is called when an instance stops. An error makes the stop fail.
	OnStop func(instance incus.Instance, how incus.InstanceStatePut) error
	// OnState can change the state that the server reports for a running instance. It must not call methods of the Server.
	OnState func(instance incus.Instance, state *incus.InstanceState)
	// OnExec runs a command in an instance. It returns incus.ErrCommandNotFound if the command doesn't exist. The
	// context ends when the command is killed or the instance stops. If the hook is nil, all commands succeed without
	// output.
	OnExec func(ctx context.Context, command Command) (incus.ExecResult, error)
	// OnRun is called instead of OnExec if it is set. It can read input and write output while the command runs.
	OnRun func(ctx context.Context, command Command, streams Streams) (exitCode int, err error)
	// OnRead replaces the content of a file that a client reads over SFTP. If it returns nil, the client gets the stored
	// content.
	OnRead func(instance, path string) []byte
	// OnMount returns the tmpfs mounts that a running instance has besides its disks.
	OnMount func(instance incus.Instance) []Tmpfs
	// OnConsole returns the console output of an instance. If the hook is nil, the output is empty.
	OnConsole func(instance string) string
	// OnLog returns the file lxc.log of an instance. If the hook is nil, there is none.
	OnLog func(instance string) string
	// OnConnect connects to a port in an instance. If it is set, the server has the API extension
	// instance_port_forward.
	OnConnect func(instance, address string, port int) (net.Conn, error)

	clustered   bool
	version     string
	osName      string
	osVersion   string
	extensions  []string
	directories []string
	trustToken  string
	fingerprint string // of the server's certificate

	oldContainers bool     // see WithOldContainers
	missing       []string // API extensions that WithOldContainers has removed

	mu         sync.Mutex
	trusted    bool
	members    []*incus.ClusterMember
	evacuated  sync.Map // the names of the members in maintenance
	instances  map[key]*instance
	images     map[key]*incus.Image
	aliases    map[key]incus.ImageAlias
	remotes    map[remoteKey]*remoteImage
	configs    map[string]*app.ImageConfig // of pulled container images, by fingerprint
	networks   []*network
	acls       map[string]incus.NetworkACL
	balancers  map[balancerKey]incus.NetworkLoadBalancer
	pools      []incus.StoragePool
	host       host
	volumes    []*volume
	profiles   map[key]*incus.Profile
	projects   map[string]*incus.Project
	operations map[string]*operation
	https      httpsState
	pulled     int // images downloaded from remotes

	registry registrytest.Registry

	script  script
	serving serving
	work    sync.WaitGroup // all goroutines of the server

	spawning sync.Mutex // see spawn
	stopped  chan struct{}
	mux      *http.ServeMux

	listed atomic.Int64
}

// key identifies an object in a project.
type key struct{ project, name string }

// Option configures a new Server.
type Option func(*Server)

// WithMembers makes the server a cluster with these members. All are online and in the group "default".
func WithMembers(names ...string) Option {
	return func(s *Server) {
		s.clustered = true
		for _, name := range names {
			s.members = append(s.members, &incus.ClusterMember{
				ServerName: name, URL: fmt.Sprintf("https://192.0.2.%d:8443", 101+len(s.members)), Status: "Online", Message: "Fully operational",
				Architecture: "x86_64", Roles: []string{"database"}, Groups: []string{"default"}, Config: map[string]string{},
			})
		}
	}
}

// WithGroup adds a cluster group. It must follow WithMembers.
func WithGroup(name string, members ...string) Option {
	return func(s *Server) {
		for _, member := range s.members {
			if slices.Contains(members, member.ServerName) {
				member.Groups = append(member.Groups, name)
			}
		}
	}
}

// WithNetwork adds a managed network. For a bridge, subnet is the bridge's address with prefix length, such as
// 10.99.0.1/24.
func WithNetwork(name, kind, subnet string) Option {
	return func(s *Server) { s.networks = append(s.networks, newNetwork(name, kind, subnet)) }
}

// WithPool adds a storage pool.
func WithPool(name, driver string) Option {
	return func(s *Server) {
		s.pools = slices.DeleteFunc(s.pools, func(p incus.StoragePool) bool { return p.Name == name })
		s.pools = append(s.pools, incus.StoragePool{Name: name, Driver: driver, Status: "Created", Config: map[string]string{}})
	}
}

// WithExtensions adds API extensions.
func WithExtensions(names ...string) Option {
	return func(s *Server) { s.extensions = append(s.extensions, names...) }
}

// WithSystem sets the operating system that the server reports.
func WithSystem(name, version string) Option {
	return func(s *Server) {
		s.osName = name
		s.osVersion = version
	}
}

// WithTrustToken makes the server distrust clients until a client presents this token.
func WithTrustToken(token string) Option {
	return func(s *Server) { s.trustToken, s.trusted = token, false }
}

// New returns a standalone server with a default project, profile, pool and network, and without images.
func New(options ...Option) *Server {
	s := &Server{
		version: "6.0.4",
		extensions: []string{
			"instance_create_start", "instance_auto_restart", "network_forward", "etag", "projects", "api_filtering", "instances_rebuild",
			"storage_volume_api_filtering",
		},
		directories: []string{"/bin", "/dev", "/etc", "/opt", "/proc", "/root", "/run", "/sbin", "/srv", "/sys", "/tmp", "/usr", "/usr/bin", "/usr/local", "/usr/local/bin", "/usr/sbin", "/var", "/var/lib", "/var/log", "/var/www"},
		trusted:     true,
		fingerprint: fingerprintOf("certificate", newID(), ""),
		instances:   map[key]*instance{},
		images:      map[key]*incus.Image{},
		aliases:     map[key]incus.ImageAlias{},
		remotes:     map[remoteKey]*remoteImage{},
		configs:     map[string]*app.ImageConfig{},
		acls:        map[string]incus.NetworkACL{},
		networks:    []*network{newNetwork(DefaultNetwork, "bridge", "10.99.0.1/24")},
		pools:       []incus.StoragePool{{Name: DefaultPool, Driver: "btrfs", Status: "Created", Config: map[string]string{}}},
		profiles:    map[key]*incus.Profile{},
		projects:    map[string]*incus.Project{},
		operations:  map[string]*operation{},
		stopped:     make(chan struct{}),
	}
	s.extensions = append(s.extensions, "storage_initial_owner")
	s.projects["default"] = &incus.Project{Name: "default", Description: "Default Incus project", Config: map[string]string{
		"features.images": "true", "features.networks": "true", "features.profiles": "true", "features.storage.buckets": "true", "features.storage.volumes": "true",
	}}
	s.profiles[key{"default", DefaultProfile}] = &incus.Profile{
		Name: DefaultProfile, Description: "Default Incus profile", Config: map[string]string{},
		Devices: map[string]map[string]string{
			"root": {"type": "disk", "path": "/", "pool": DefaultPool},
			"eth0": {"type": "nic", "name": "eth0", "network": DefaultNetwork},
		},
	}
	for _, option := range options {
		option(s)
	}
	s.mux = s.routes()
	return s
}

// Paths of requests about volumes.
const (
	volumesPattern = "/1.0/storage-pools/{pool}/volumes/custom"
	volumePattern  = volumesPattern + "/{volume}"
)

// routes returns a handler for all supported requests.
func (s *Server) routes() *http.ServeMux {
	mux := http.NewServeMux()
	for pattern, handle := range map[string]handler{
		"GET /1.0":                                            s.getServer,
		"GET /1.0/certificates":                               s.listCertificates,
		"DELETE /1.0/certificates/{fingerprint}":              s.deleteCertificate,
		"POST /1.0/certificates":                              s.postCertificate,
		"GET /1.0/instances":                                  s.listInstances,
		"POST /1.0/instances":                                 s.postInstance,
		"GET /1.0/instances/{name}":                           s.getInstance,
		"PUT /1.0/instances/{name}":                           s.putInstance,
		"PATCH /1.0/instances/{name}":                         s.patchInstance,
		"POST /1.0/instances/{name}":                          s.renameInstance,
		"DELETE /1.0/instances/{name}":                        s.deleteInstance,
		"POST /1.0/instances/{name}/snapshots":                s.postInstanceSnapshot,
		"GET /1.0/instances/{name}/snapshots/{snapshot}":      s.getInstanceSnapshot,
		"DELETE /1.0/instances/{name}/snapshots/{snapshot}":   s.deleteInstanceSnapshot,
		"GET /1.0/instances/{name}/state":                     s.getState,
		"PUT /1.0/instances/{name}/state":                     s.putState,
		"POST /1.0/instances/{name}/exec":                     s.postExec,
		"POST /1.0/instances/{name}/port-forward":             s.postPortForward,
		"GET /1.0/instances/{name}/files":                     s.getFile,
		"GET /1.0/instances/{name}/sftp":                      s.getSFTP,
		"GET /1.0/instances/{name}/console":                   s.getConsole,
		"POST /1.0/instances/{name}/files":                    s.postFile,
		"DELETE /1.0/instances/{name}/files":                  s.deleteFile,
		"GET /1.0/operations":                                 s.listOperations,
		"GET /1.0/operations/{id}":                            s.getOperation,
		"GET /1.0/operations/{id}/wait":                       s.waitOperation,
		"GET /1.0/operations/{id}/websocket":                  s.operationWebsocket,
		"GET /1.0/images":                                     s.listImages,
		"POST /1.0/images":                                    s.postImage,
		"GET /1.0/images/{fingerprint}":                       s.getImage,
		"GET /1.0/images/{fingerprint}/{part...}":             s.exportImage,
		"DELETE /1.0/images/{fingerprint}":                    s.deleteImage,
		"GET /1.0/images/aliases":                             s.getAliases,
		"POST /1.0/images/aliases":                            s.postAlias,
		"DELETE /1.0/images/aliases/{name...}":                s.deleteAlias,
		"GET /1.0/images/aliases/{name...}":                   s.getAlias,
		"POST /1.0/networks":                                  s.onAllMembers(s.postNetwork),
		"PATCH /1.0/networks/{network}":                       s.onAllMembers(s.patchNetwork),
		"DELETE /1.0/networks/{network}":                      s.onAllMembers(s.deleteNetwork),
		"/1.0/network-acls":                                   s.serveACL,
		"/1.0/network-acls/{acl}":                             s.serveACL,
		"PUT /1.0/network-acls/{acl}":                         s.onAllMembers(s.serveACL),
		"GET /1.0/instances/{name}/logs/lxc.log":              s.getLog,
		"GET /1.0/networks":                                   s.listNetworks,
		"GET /1.0/networks/{network}":                         s.getNetwork,
		"GET /1.0/networks/{network}/state":                   s.getNetworkState,
		"GET /1.0/networks/{network}/forwards":                s.listForwards,
		"POST /1.0/networks/{network}/forwards":               s.postForward,
		"GET /1.0/networks/{network}/forwards/{listen...}":    s.getForward,
		"PATCH /1.0/networks/{network}/forwards/{listen...}":  s.patchForward,
		"DELETE /1.0/networks/{network}/forwards/{listen...}": s.deleteForward,
		"GET /1.0/profiles":                                   s.listProfiles,
		"POST /1.0/profiles":                                  s.postProfile,
		"GET /1.0/profiles/{name}":                            s.getProfile,
		"PUT /1.0/profiles/{name}":                            s.putProfile,
		"DELETE /1.0/profiles/{name}":                         s.deleteProfile,
		"GET /1.0/projects":                                   s.listProjects,
		"POST /1.0/projects":                                  s.postProject,
		"GET /1.0/projects/{name}":                            s.getProject,
		"GET /1.0/projects/{name}/state":                      s.getProjectState,
		"GET /1.0/resources":                                  s.getResources,
		"DELETE /1.0/projects/{name}":                         s.deleteProject,
		"GET /1.0/storage-pools":                              s.listPools,
		"GET /1.0/storage-pools/{name}":                       s.getPool,
		"GET /1.0/storage-pools/{name}/resources":             s.getPoolResources,
		"GET " + volumesPattern:                               s.listVolumes,
		"POST " + volumesPattern:                              s.postVolume,
		"GET " + volumePattern:                                s.getVolume,
		"PUT " + volumePattern:                                s.putVolume,
		"POST " + volumePattern:                               s.postNamedVolume,
		"DELETE " + volumePattern:                             s.deleteVolume,
		"GET " + volumePattern + "/sftp":                      s.getVolumeSFTP,
		"GET " + volumePattern + "/state":                     s.getVolumeState,
		"GET " + volumePattern + "/snapshots":                 s.listVolumeSnapshots,
		"POST " + volumePattern + "/snapshots":                s.postVolumeSnapshot,
		"POST " + volumePattern + "/snapshots/{snapshot}":     s.renameVolumeSnapshot,
		"GET " + volumePattern + "/snapshots/{snapshot}":      s.getVolumeSnapshot,
		"PATCH " + volumePattern + "/snapshots/{snapshot}":    s.patchVolumeSnapshot,
		"DELETE " + volumePattern + "/snapshots/{snapshot}":   s.deleteVolumeSnapshot,
		"GET /1.0/cluster/members":                            s.listMembers,
		"GET /1.0/cluster/members/{name}":                     s.getMember,
		"GET /1.0/cluster/members/{name}/state":               s.getMemberState,
	} {
		mux.Handle(pattern, s.answering(handle))
	}
	s.routeLoadBalancers(mux)
	mux.Handle("/", s.answering(func(*http.Request) (reply, error) { return nil, fail(http.StatusNotFound, "not found") }))
	return mux
}

func (s *Server) getServer(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	auth, name := "untrusted", "incustest"
	if s.trusted {
		auth = "trusted"
	}
	if s.clustered {
		name = s.members[0].ServerName
	}
	extensions := s.allExtensions()
	if s.OnConnect != nil {
		extensions = append(extensions, "instance_port_forward")
	}
	return object(incus.Server{
		APIExtensions: extensions, APIVersion: "1.0", Auth: auth, AuthMethods: []string{"tls"}, Config: s.https.config(),
		Environment: incus.Environment{
			Addresses: []string{}, Architectures: []string{"x86_64"}, Server: "incus", ServerName: name, ServerVersion: s.version,
			ServerClustered: s.clustered, Project: projectOf(r), StorageSupportedDrivers: storageDrivers(), CertificateFingerprint: s.fingerprint,
			OSName: s.osName, OSVersion: s.osVersion,
		},
	}), nil
}

// postCertificate accepts a certificate from a trusted client, or a trust token, which works only once.
func (s *Server) postCertificate(r *http.Request) (reply, error) {
	var body struct {
		incus.Certificate
		TrustToken string `json:"trust_token"`
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return nil, fail(http.StatusBadRequest, err.Error())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.trusted && body.Certificate.Certificate != "" {
		return s.https.trust(body.Certificate)
	}
	if s.trustToken == "" || body.TrustToken != s.trustToken {
		return nil, fail(http.StatusForbidden, "not authorized")
	}
	s.trusted, s.trustToken = true, ""
	return created("/1.0/certificates/0"), nil
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
	s.serveScripted(w, r, func(w http.ResponseWriter, r *http.Request) {
		if !s.mayCall(r) {
			fail(http.StatusForbidden, "not authorized").write(w)
			return
		}
		s.mux.ServeHTTP(w, r)
	})
}

// mayCall reports whether the client is allowed to send a request. Before the server trusts a client, it can only read the
// server's description and use a trust token.
func (s *Server) mayCall(r *http.Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trusted || r.URL.Path == "/1.0" || (r.URL.Path == "/1.0/certificates" && r.Method == http.MethodPost)
}

func projectOf(r *http.Request) string {
	if name := r.URL.Query().Get("project"); name != "" {
		return name
	}
	return "default"
}

// holder returns the project that stores the images, profiles or volumes of the given project. This is the default project,
// unless the given project has enabled the feature, such as features.images. The caller holds the lock.
func (s *Server) holder(project, feature string) (string, error) {
	found, ok := s.projects[project]
	if !ok {
		return "", fail(http.StatusNotFound, fmt.Sprintf("Failed loading project %q: Project not found", project))
	}
	if found.Config[feature] == "true" {
		return project, nil
	}
	return "default", nil
}

func mustPrefix(subnet string) netip.Prefix { return netip.MustParsePrefix(subnet) }
