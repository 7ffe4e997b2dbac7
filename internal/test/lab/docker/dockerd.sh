# Runs Docker as the first process of new namespaces. Its network has no link to any other.
set -eu
work=$1 rootfs=$2 root=$1/root
[ $$ = 1 ]
mkdir "$work"/{image,changes,overlay,root}
mount -o loop,ro "$rootfs" "$work/image"
mount -t overlay -o "lowerdir=$work/image,upperdir=$work/changes,workdir=$work/overlay" overlay "$root"
mkdir -p "$root"/{tmp,var/tmp,mnt}
mount --bind /tmp "$root/tmp"
mount --bind /var/tmp "$root/var/tmp"
mount --rbind /dev "$root/dev"
mount -t proc proc "$root/proc"
mount -t sysfs sysfs "$root/sys"
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
ip link set lo up
cd "$root"
pivot_root . mnt
umount -l /mnt
echo nameserver 127.0.0.9 >/etc/resolv.conf # where nothing answers
exec tini-static -- dockerd --data-root "$work/data" --group root --cgroup-parent "/${work##*/}" "${@:3}"
