package nat

// NeighboursScript is the input of nft that lets a service reach the published port of another service on its bridge. Without the rule, the answer
// would take the direct way, bypass the NAT and be dropped. A server whose firewall sees the traffic within bridges needs no such rule.
const NeighboursScript = `
add table ip homelabops_neighbours
add chain ip homelabops_neighbours notice { type filter hook forward priority -5; }
add chain ip homelabops_neighbours back { type nat hook postrouting priority 90; }
flush table ip homelabops_neighbours
add rule ip homelabops_neighbours notice oifname "hl-*" ct state new ct status dnat fib daddr . iif oif exists ct mark set ct mark | 0x4000000
add rule ip homelabops_neighbours back oifname "hl-*" ct mark & 0x4000000 != 0 masquerade
`
