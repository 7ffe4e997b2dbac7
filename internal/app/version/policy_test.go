package version

// named has the policies by the names in the tables of the tests. Other names stand for semantic versioning.
var named = map[string]*Policy{
	"postgres": PostgreSQL, "etcd": Etcd, "galera": MariaDB, "prometheus": Prometheus,
	"k8s-control-plane": KubernetesControlPlane, "k8s-worker": KubernetesWorker,
}
