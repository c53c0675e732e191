/* The subcommands, one file each. */
#ifndef PAXFS_TOOLS_COMMANDS_COMMANDS_H
#define PAXFS_TOOLS_COMMANDS_COMMANDS_H

#include "tools/cli/options.h"

int cmd_node(int argc, char **argv);
int cmd_setup(int argc, char **argv); /* and `join` */
int cmd_init(int argc, char **argv);  /* and `create` */
int cmd_leave(int argc, char **argv);
int cmd_readdress(int argc, char **argv);
int cmd_relocate(int argc, char **argv);
int cmd_access(int argc, char **argv);
int cmd_local(int argc, char **argv);
int cmd_mount(int argc, char **argv);
int cmd_umount(int argc, char **argv);
int cmd_txn(int argc, char **argv);
int cmd_snapshot(int argc, char **argv);
int cmd_mirror(int argc, char **argv);
int cmd_status(int argc, char **argv);
int cmd_nodes(int argc, char **argv);
int cmd_groups(int argc, char **argv);
int cmd_shards(int argc, char **argv);
int cmd_balance(int argc, char **argv);
int cmd_upgrade(int argc, char **argv);
int cmd_get(int argc, char **argv);
int cmd_put(int argc, char **argv);
int cmd_del(int argc, char **argv);
int cmd_ls(int argc, char **argv);
int cmd_mget(int argc, char **argv);
int cmd_mput(int argc, char **argv);
int cmd_cas(int argc, char **argv);
int cmd_swap(int argc, char **argv);
int cmd_where(int argc, char **argv);
int cmd_watch(int argc, char **argv);
int cmd_locks(int argc, char **argv);
int cmd_top(int argc, char **argv);
int cmd_slow(int argc, char **argv);
int cmd_clients(int argc, char **argv);
int cmd_backup(int argc, char **argv);
int cmd_restore(int argc, char **argv);
int cmd_fsck(int argc, char **argv);
int cmd_scrub(int argc, char **argv);
int cmd_volume(int argc, char **argv);
int cmd_health(int argc, char **argv);
int cmd_bundle(int argc, char **argv);
int cmd_rescue(int argc, char **argv);
int cmd_bench(int argc, char **argv);

/* argv[0] is mount.paxfs: the conventions of mount(8) (cmd_mount.c). */
int cmd_mount_helper(int argc, char **argv);
int cmd_umount_helper(int argc, char **argv); /* umount.fuse.paxfs, for umount(8) */

#endif
