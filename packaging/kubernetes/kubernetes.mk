.PHONY: deb-csi image manifest
manifest: ## Generate packaging/kubernetes/paxfs.yaml from the chart (needs helm)
	@text=$$(packaging/kubernetes/manifest.sh) && printf '%s\n' "$$text" >packaging/kubernetes/paxfs.yaml

deb-csi: csi ## Build the Debian package paxfs-csi in DEB_DIR=. (after ./deps.sh csi)
	@packaging/deb.sh --csi $(VERSION) $(DEB_DIR) $(MAKE) --no-print-directory BUILD=$(BUILD) PREFIX=/usr install-csi

# Like `up`, it calls make again for the libraries that it has just installed.
image: ## Build the Kubernetes driver's container image, build/paxfs-csi.tar (as root)
	@./deps.sh csi
	@rm -rf $(BUILD)/image-debs && mkdir -p $(BUILD)/image-debs
	@$(GIVE_BACK) $(MAKE) --no-print-directory -j$(JOBS) BUILD=$(BUILD) DEB_DIR=$(BUILD)/image-debs deb deb-csi && \
		packaging/kubernetes/image.sh $(VERSION) $(BUILD)/paxfs-csi.tar $(BUILD)/image-debs/paxfs*.deb
