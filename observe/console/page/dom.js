// Views describe elements with h(), and patch() makes the document match. Elements stay in place, so
// focus, selection and scrolling survive a refresh. A string only ever becomes text.

const SVG_TAGS = new Set(['svg', 'path', 'title']);
const described = new WeakMap(); // element -> its last description

// `name` is "tag.class.class". Attributes and children that are null, undefined or false are left out.
export function h(name, attributes, ...children) {
	const [tag, ...classes] = name.split('.');
	return {
		tag,
		attributes: {class: classes.join(' ').trim() || null, ...attributes},
		children: children.flat(Infinity).filter(child => isGiven(child) && child !== ''),
	};
}

function isGiven(value) {
	return value !== null && value !== undefined && value !== false;
}

function keyOf(wanted) {
	return wanted?.tag ? `${wanted.tag}#${wanted.attributes.id ?? ''}` : 'text';
}

function create({tag}) {
	if (SVG_TAGS.has(tag))
		return document.createElementNS('http://www.w3.org/2000/svg', tag);
	return tag ? document.createElement(tag) : document.createTextNode('');
}

function update(element, wanted) {
	const before = described.get(element)?.attributes ?? {};
	for (const name of Object.keys({...before, ...wanted.attributes})) {
		const value = wanted.attributes[name];
		if (name.startsWith('on'))
			element[name] = value;
		else if (!isGiven(value))
			element.removeAttribute(name);
		else if (value !== before[name])
			element.setAttribute(name, value);
	}
	described.set(element, wanted);
	patch(element, wanted.children);
}

export function patch(parent, children) {
	const spare = new Map();
	for (const node of parent.childNodes) {
		const key = node instanceof Text || described.has(node) ? keyOf(described.get(node)) : null;
		(spare.get(key) ?? spare.set(key, []).get(key)).push(node);
	}
	const nodes = children.map(wanted => spare.get(keyOf(wanted))?.shift() ?? create(wanted));
	[...spare.values()].flat().forEach(node => node.remove());
	nodes.forEach((node, i) => {
		if (parent.childNodes[i] !== node)
			parent.insertBefore(node, parent.childNodes[i] ?? null);
		if (children[i].tag)
			update(node, children[i]);
		else if (node.data !== String(children[i]))
			node.data = children[i];
	});
}

// Text from a user. It shows control characters, which could hide or reverse their neighbours.
export function userText(text) {
	const code = c => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`;
	return h('bdi', {}, String(text).replace(/[\p{Cc}\p{Bidi_Control}]/gu, code));
}

// A sentence of the program, with `commands` in it.
export function sentence(text) {
	const parts = (text.charAt(0).toUpperCase() + text.slice(1)).split('`');
	return parts.map((part, i) => i % 2 ? h('code', {}, part) : part);
}

export function section(id, title, aside, ...content) {
	return h('section', {id, 'aria-labelledby': `${id}-title`},
		h('div.head', {}, h('h2', {id: `${id}-title`}, title), aside), content);
}

export function facts(values) {
	return h('dl', {}, Object.entries(values).map(([term, value]) =>
		isGiven(value) && h('div', {}, h('dt', {}, term), h('dd', {}, value))));
}
