/* The one place where the version stands: `paxfs --version`, `status`, man pages and package take it
 * from here. Each release has its own, and a section in CHANGELOG.md and the release notes. */
#ifndef PAXFS_BASE_VERSION_H
#define PAXFS_BASE_VERSION_H

#define PAXFS_VERSION "0.8.0"

#endif
