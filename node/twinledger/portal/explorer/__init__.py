"""The explorer: pages for people, made with NiceGUI. Only `acting` writes.

Read in this order: `words` and `viewer_zone` (numbers and times for people), `vocabulary`
(a model's words), `elements` (the few kinds of element, which take any text as text), `visit` (one
open page: its queries, its address, its parts that reload), `frame` (the shell around every
page), then `dialogs`, `slider`, `charts` with `drawings`, `period_fields`, `listings`, `updates`,
`claims` and `verifying`, `acting` and `editing` (forms), and `pages`, which `mounting` lists. The
look is in ``explorer.css``.
"""

from twinledger.portal.explorer.mounting import mount

__all__ = ["mount"]
