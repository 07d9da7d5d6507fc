// The parts of a page that ask the server again. None of them may show an old answer as current.

function note(text, isError) {
  const paragraph = document.createElement("p")
  paragraph.className = isError ? "note e" : "note"
  paragraph.role = isError ? "alert" : "status"
  paragraph.textContent = text
  return paragraph
}

// htmx polls the active locks, and leaves the list as it is if a poll fails.
document.addEventListener("htmx:finally:request", ({ target: section, detail: { ctx } }) => {
  if (section.id !== "locks" || ctx.sourceElement !== section) return
  // A proxy can respond with a page of its own, which has no digest.
  const digest = section.querySelector("#locks-title")?.dataset.digest
  if (ctx.status !== "swapped" || ctx.response.status !== 200 || !digest) {
    if (section.querySelector("[role=alert]")) return // a screen reader would repeat it
    const cause = ctx.response ? `responded with status ${ctx.response.status}` : "is unreachable"
    const heading = document.createElement("h2")
    heading.id = "locks-title"
    heading.textContent = "Active locks"
    section.replaceChildren(heading, note(`The locks are unknown, because the server ${cause}.`, true))
  } else if (section.dataset.drawn !== digest) {
    htmx.ajax("GET", location.href, { target: "main", select: "main", swap: "outerMorph" })
  }
})

// Return the nodes that show the result of the form's query, or the reason why there is none.
async function fetchResult(form, signal) {
  try {
    const body = new URLSearchParams(new FormData(form))
    const response = await fetch(form.action, { method: "POST", body, signal })
    if (response.status === 401) return [note("You are signed out. Reload this page to sign in.", true)]
    const page = new DOMParser().parseFromString(await response.text(), "text/html")
    const result = page.getElementById("result")
    if (result) return [...result.childNodes]
    const reason = page.querySelector(".facts")?.textContent ?? ""
    return [note(`The query failed with status ${response.status}. ${reason}`, true)]
  } catch {
    return [note("The query failed, because the server is unreachable.", true)]
  }
}

// Typed SQL is kept only in the tab's session storage. A URL would be too short, and reach logs, and
// a sign-out could not clear the browser's history entries. Such an entry has only a key.
function draft(key, sql) {
  try {
    if (sql !== undefined) sessionStorage[`sql ${key}`] = sql
    return sessionStorage[`sql ${key}`]
  } catch {
    return undefined // the browser blocks session storage
  }
}

const signOuts = new BroadcastChannel("sign-out") // reaches the other tabs
signOuts.onmessage = () => sessionStorage.clear()
document.addEventListener("submit", ({ target }) => {
  if (!target.matches("[data-sign-out]")) return
  signOuts.postMessage("")
  sessionStorage.clear()
})

function runQueriesInPlace(form) {
  const box = form.elements.sql
  const result = document.getElementById("result")
  let resultSql = box.defaultValue
  let running

  const markOutdated = () => {
    const isOutdated = result.childElementCount > 0 && box.value.trim() !== resultSql.trim()
    result.classList.toggle("outdated", isOutdated)
    document.getElementById("outdated").hidden = !isOutdated
  }

  // The latest draft outlasts a reload that fails or leads to the sign-in form, unlike the key.
  const key = history.state?.key ?? Date.now()
  box.value = draft(key) ?? (location.search ? box.value : (draft("latest") ?? box.value))
  markOutdated()
  box.addEventListener("input", () => {
    markOutdated()
    history.replaceState({ key }, "")
    draft(key, box.value)
    draft("latest", box.value)
  })

  form.addEventListener("submit", async (event) => {
    event.preventDefault()
    running?.abort()
    const { signal } = (running = new AbortController())
    if (box.value.trim() !== box.defaultValue.trim()) {
      // The page is not about the saved query or the link any more.
      history.replaceState({ key }, "", form.action)
      draft(key, box.value)
      document.querySelector(".sidebar-layout [aria-current]")?.removeAttribute("aria-current")
      document.title = "Query · Kilolock"
    }
    resultSql = box.value
    result.replaceChildren(note("Running…"))
    markOutdated()
    const nodes = await fetchResult(form, signal)
    if (!signal.aborted) result.replaceChildren(...nodes)
  })
}

if (document.forms.query) runQueriesInPlace(document.forms.query)
