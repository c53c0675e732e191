#!/bin/bash
# Prints paxfs.yaml (`make manifest`): the chart's driver, which finds its store through the key files.
# The class has no parameters, because Kubernetes refuses to change those of an installed class.
set -euo pipefail
echo "# The paxfs driver. The manual's page kubernetes.md shows how to fill in the image, and to make the two Secrets."
echo "# \`make manifest\` generates this file from packaging/helm/paxfs."
helm template paxfs "$(dirname "$0")/../helm/paxfs" --namespace default \
	--set image=@IMAGE@,store.outside=@NONE@,classes.paxfs.parameters=null |
	sed '1d; /^# Source: /d; /@NONE@/d; /helm\.sh/d; /^$/d'
