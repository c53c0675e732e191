# shellcheck shell=bash
# Drives Debian's Chromium by WebDriver. Sourced last, in a namespace that has only loopback.

DRIVER=http://127.0.0.1:9515
export CLEANUP=browser_cleanup

http() { curl -sS --noproxy '*' --fail-with-body --max-time 60 "$@"; }
drive() { # drive COMMAND JSON: prints the answer's value, as JSON
	local answer
	answer=$(http -d "$2" "$DRIVER/session/$(<"$T/session")/$1") || die "$answer" || return
	echo "${answer:9:-1}"
}
devtools() { drive goog/cdp/execute "{\"cmd\": \"$1\", \"params\": $2}"; }

browser_start() {
	HOME=$T TMPDIR=$T setsid chromedriver --port="${DRIVER##*:}" </dev/null >"$T/driver.log" 2>&1 3>&- &
	echo $! >"$T/pid.driver"
	until_true 60 http "$DRIVER/status"
	# Chromium has no sandbox for root. It sees only the pages of this test.
	http "$DRIVER/session" -d '{"capabilities": {"alwaysMatch": {
		"goog:loggingPrefs": {"browser": "ALL", "performance": "ALL"},
		"goog:chromeOptions": {"args": ["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
			"--no-proxy-server", "--disable-background-networking", "--disable-component-update",
			"--host-resolver-rules=MAP other.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]}}}}' |
		jq -er .value.sessionId >"$T/session"
}
browser_stop() {
	[ ! -s "$T/session" ] || http -X DELETE "$DRIVER/session/$(cat "$T/session")" >/dev/null
	[ ! -s "$T/pid.driver" ] || kill -KILL -- "-$(<"$T/pid.driver")"
}
browser_cleanup() {
	browser_stop
	fault_cleanup
}

# js EXPRESSION [TEXT...]: prints its value as JSON. It may use one(), all() and text() with a selector, and arg[].
js() {
	drive execute/sync "$(jq -n --arg body "$1" '{args: $ARGS.positional, script: "const arg = arguments,
		all = s => [...document.querySelectorAll(s)], one = s => all(s)[0], text = s => one(s)?.textContent;
		return \($body)"}' --args "${@:2}")"
}
sees() { # sees CONDITION [TEXT...]: now, or within 25 s
	[ "$(js "new Promise(done => {
		const look = () => { try { if ($1) return done(true); } catch {} setTimeout(look, 100); };
		setTimeout(done, 25000, false);
		look();
	})" "${@:2}")" = true ] || die "the page does not show: $*: $(js 'document.body.innerText')"
}
shows() { sees 'text(arg[0]).includes(arg[1])' "$@"; } # shows SELECTOR TEXT
visit() { drive url "{\"url\": \"$1\"}" && sees 'one("#summary")'; }

press() { # press KEY...: by name, or single characters
	drive actions "$(jq -n '{Tab: "\ue004", Enter: "\ue007", Escape: "\ue00c", End: "\ue010", Home: "\ue011",
		Left: "\ue012", Right: "\ue014", Down: "\ue015"} as $codes | {actions: [{type: "key", id: "keys",
		actions: [$ARGS.positional[] | {type: ("keyDown", "keyUp"), value: ($codes[.] // .)}]}]}' --args "$@")"
}
screen() { # screen WIDTH light|dark
	devtools Emulation.setDeviceMetricsOverride "{\"width\": $1, \"height\": 900, \"deviceScaleFactor\": 1, \"mobile\": false}"
	devtools Emulation.setEmulatedMedia "{\"features\": [{\"name\": \"prefers-color-scheme\", \"value\": \"$2\"}]}"
}
picture() { # picture NAME: of the whole page, if SHOTS names a directory
	[ -z "${SHOTS:-}" ] || devtools Page.captureScreenshot "$(js '{captureBeyondViewport: true,
		clip: {x: 0, y: 0, width: innerWidth, height: document.body.scrollHeight, scale: 1}}')" |
		jq -r .data | base64 -d >"$SHOTS/$1.png"
}
