' Connects src/clients/roku/Playmark.brs to the kit. A Roku has no standard input, so roku.cjs
' delivers the commands as the responses of the URL "kit:command".

sub Main(arguments as object)
    m.credential = arguments.credential
    client = Playmark(arguments.servers.Split(","), arguments.profile, "TV", function() as string
        return m.credential
    end function)
    kit = CreateObject("roUrlTransfer")
    kit.SetUrl("kit:command")
    while true
        client.poll()
        words = kit.GetToString().Split(" ")
        answer = invalid
        if words[0] = "load" then
            durationMs = words[2].ToInt()
            session = client.session(words[1], { "series": words[3], "next": words[4] })
            answer = session.open()
        else if words[0] = "unpause" then
            answer = session.unpause()
        else if words[0] = "list" then
            answer = ""
            for each title in client.continueWatching()
                answer += title.content + " "
            end for
        else if words[0] = "online" then
            client.sendNow()
        else if words.Count() = 2 and words[0] <> "clock" then
            session.report(words[0], words[1].ToInt(), durationMs)
        end if
        if answer = invalid then answer = ""
        if words[0] <> invalid and words[0] <> "" then print "ok " + answer.ToStr()
    end while
end sub
