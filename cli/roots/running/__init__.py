"""Initialize, plan, apply or refresh each root module in a process of its own."""
