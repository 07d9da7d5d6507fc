// Shortcuts, theme, copying, ages and highlighting. Every page works without this script.
const root = document.documentElement
const all = (selector, within = document) => [...within.querySelectorAll(selector)]

function stored(value) {
  try {
    if (value) localStorage.theme = value
    return localStorage.theme
  } catch {
    return undefined // the browser blocks local storage
  }
}
if (stored()) root.dataset.theme = stored()

const KEYS = {
  "/": "Search",
  "j k": "Select the next or previous row",
  Enter: "Open the selected row",
  "[ ]": "Previous or next version or page",
  ...Object.fromEntries(all(".top nav a").map((link) => [`g ${link.dataset.key}`, `Go to ${link.firstChild.data}`])),
  t: "Switch between the light and dark theme",
  Esc: "Close this dialog",
}

const actions = {
  theme() {
    const dark = matchMedia("(prefers-color-scheme: dark)").matches
    const now = root.dataset.theme ?? (dark ? "dark" : "light")
    root.dataset.theme = now === "dark" ? "light" : "dark"
    stored(root.dataset.theme)
  },
  help() {
    let dialog = document.querySelector("dialog")
    if (!dialog) {
      dialog = document.createElement("dialog")
      const rows = Object.entries(KEYS).map(([key, action]) => `<dt><kbd>${key}</kbd></dt><dd>${action}</dd>`)
      dialog.innerHTML = `<h2>Keyboard shortcuts</h2><dl>${rows.join("")}</dl>`
      document.body.append(dialog)
    }
    dialog.open ? dialog.close() : dialog.showModal()
  },
}

document.addEventListener("click", ({ target }) => {
  const action = target.closest("[data-act]")
  if (action) actions[action.dataset.act]()
  const command = target.closest("[data-copy]")
  if (command && !command.dataset.text) {
    command.dataset.text = command.textContent
    navigator.clipboard?.writeText(command.dataset.text)
    command.textContent = "Copied"
    setTimeout(() => {
      command.textContent = command.dataset.text
      delete command.dataset.text
    }, 900)
  }
})

document.addEventListener("change", ({ target }) => {
  if (!target.matches(".vs select")) return
  // Another version is compared with the one before it, not with the old choice.
  if (target.name === "to") target.form.elements.from.disabled = true
  target.form.requestSubmit()
})

function moveFocus(step) {
  const rows = all("main tbody tr, main li.row, main li.obj")
  const links = rows.map((row) => row.querySelector("a")).filter(Boolean)
  const next = links.indexOf(document.activeElement) + step
  links[Math.max(0, Math.min(links.length - 1, next))]?.focus()
}

let going = false
document.addEventListener("keydown", (event) => {
  const { key, target } = event
  if (/INPUT|TEXTAREA|SELECT/.test(target.tagName)) {
    if (key === "Escape") target.blur()
    if (key === "Enter" && (event.ctrlKey || event.metaKey)) target.form?.requestSubmit()
    return
  }
  if (event.ctrlKey || event.metaKey || event.altKey) return
  if (going) {
    going = false
    all(".top nav a").find((link) => link.dataset.key === key)?.click()
  } else if (key === "/") {
    event.preventDefault()
    document.getElementById("find")?.focus()
  } else if (key === "g") {
    going = true
    setTimeout(() => (going = false), 900)
  } else if (key === "[") document.querySelector("[rel=prev]")?.click()
  else if (key === "]") document.querySelector("[rel=next]")?.click()
  else if (key === "t") actions.theme()
  else if (key === "?") actions.help()
  else if (key === "j") moveFocus(1)
  else if (key === "k") moveFocus(-1)
})

// Keep ages current on an open page, in the format of `age(seconds, units=1)` in wording.py.
function age(seconds) {
  for (const [size, unit] of [[86400, "d"], [3600, "h"], [60, "m"], [1, "s"]]) {
    if (seconds >= size) return `${Math.floor(seconds / size)}${unit}`
  }
  return "0s"
}
setInterval(() => {
  for (const time of all("time[datetime]")) {
    time.textContent = age((Date.now() - Date.parse(time.dateTime)) / 1000)
  }
}, 60000)

// Highlight the lines to and from the box or state that has the pointer or the focus.
for (const picture of all(".blast, .arcs")) {
  const paths = all("path[data-a]", picture)
  const follow = (id, from, to, lit) => {
    for (const path of paths) {
      if (path.dataset[from] !== id || lit.has(path)) continue
      lit.add(path)
      if (picture.matches(".blast")) follow(path.dataset[to], from, to, lit)
    }
  }
  const light = (id) => {
    const lit = new Set()
    if (id) {
      follow(id, "a", "b", lit)
      follow(id, "b", "a", lit)
    }
    const ids = new Set([id, ...[...lit].flatMap((path) => [path.dataset.a, path.dataset.b])])
    for (const path of paths) path.classList.toggle("lit", lit.has(path))
    for (const box of all("a[id]", picture)) box.classList.toggle("lit", ids.has(box.id))
    for (const row of all("li[id]", picture)) row.classList.toggle("off", Boolean(id) && !ids.has(row.id))
    picture.classList.toggle("dim", Boolean(id))
  }
  for (const type of ["mouseover", "focusin"]) {
    picture.addEventListener(type, ({ target }) => light(target.closest("[id]")?.id))
  }
  for (const type of ["mouseleave", "focusout"]) picture.addEventListener(type, () => light())
}
