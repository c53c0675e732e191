apiVersion: v2
name: paxfs
description: A replicated, transactional file system, and the driver that gives pods volumes in it
version: 0.8.0
